//! Signs requests with Signature Version 4.

use hmac::{Hmac, KeyInit as _, Mac as _};
use jiff::Timestamp;
use sha2::{Digest as _, Sha256};
use stator_client::AccessKey;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SCOPE: &str = "us-east-1/dynamodb/aws4_request";
const HEADERS: &str = "host;x-amz-date;x-amz-target";

/// Signs the requests of one client, which has one key and one host.
#[derive(Default)]
pub(super) struct Signer(Option<Prefixes>);

/// What the signatures of one second share.
struct Prefixes {
    second: i64,
    time: String,
    /// Each operation, with a hasher that has consumed its canonical request up to the body's hash.
    requests: Vec<(String, Sha256)>,
    /// Has consumed the text to sign, up to the hash of the request.
    signing: Hmac<Sha256>,
    /// The header `authorization`, up to the signature.
    header: String,
}

impl Signer {
    /// Returns the values of the headers `x-amz-date` and `authorization`.
    pub(super) fn sign(
        &mut self,
        key: &AccessKey,
        host: &str,
        target: &str,
        body: &[u8],
    ) -> (&str, Vec<u8>) {
        let now = Timestamp::now();
        self.0.take_if(|last| last.second != now.as_second());
        let Prefixes { time, requests, signing, header, .. } =
            self.0.get_or_insert_with(|| Prefixes::new(key, now));
        let at = requests.iter().position(|(known, _)| known == target).unwrap_or_else(|| {
            let head = format!(
                "POST\n/\n\nhost:{host}\nx-amz-date:{time}\nx-amz-target:{target}\n\n{HEADERS}\n"
            );
            requests.push((target.to_owned(), Sha256::new_with_prefix(head)));
            requests.len() - 1
        });
        let request =
            requests[at].1.clone().chain_update(hex(Sha256::digest(body).into())).finalize();
        let signature = signing.clone().chain_update(hex(request.into())).finalize();
        (time, [header.as_bytes(), &hex(signature.into_bytes().into())].concat())
    }
}

impl Prefixes {
    fn new(key: &AccessKey, now: Timestamp) -> Self {
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/{SCOPE}", &time[..8]);
        let derive = |key: Vec<u8>, part| mac(&key, part).finalize().into_bytes().to_vec();
        let signing_key =
            scope.split('/').fold(format!("AWS4{}", key.secret()).into_bytes(), derive);
        let id = key.id();
        Self {
            second: now.as_second(),
            requests: Vec::new(),
            signing: mac(&signing_key, &format!("{ALGORITHM}\n{time}\n{scope}\n")),
            header: format!(
                "{ALGORITHM} Credential={id}/{scope}, SignedHeaders={HEADERS}, Signature="
            ),
            time,
        }
    }
}

fn mac(key: &[u8], text: &str) -> Hmac<Sha256> {
    Hmac::new_from_slice(key)
        .map(|mac: Hmac<Sha256>| mac.chain_update(text))
        .expect("HMAC has keys of any length")
}

fn hex(bytes: [u8; 32]) -> [u8; 64] {
    let mut digits = [0; 64];
    for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(bytes) {
        *pair = [byte >> 4, byte & 15].map(|it| b"0123456789abcdef"[usize::from(it)]);
    }
    digits
}
