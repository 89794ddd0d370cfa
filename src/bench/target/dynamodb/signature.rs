//! Signs requests with Signature Version 4.

use hmac::{Hmac, KeyInit as _, Mac as _};
use jiff::Timestamp;
use sha2::{Digest as _, Sha256};
use stator::AccessKey;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SCOPE: &str = "us-east-1/dynamodb/aws4_request";
const HEADERS: &str = "host;x-amz-date;x-amz-target";

/// What the signatures of one second share.
#[derive(Default)]
pub(super) struct Signer {
    second: i64,
    time: String,
    /// Has consumed the text to sign, up to the hash of the request.
    signing: Option<Hmac<Sha256>>,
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
    ) -> (&str, String) {
        let now = Timestamp::now();
        let signing = match &self.signing {
            Some(signing) if self.second == now.as_second() => signing.clone(),
            _ => self.begin(key, now),
        };
        let hash = hex(Sha256::digest(body).into());
        let request = [
            "POST\n/\n\nhost:",
            host,
            "\nx-amz-date:",
            &self.time,
            "\nx-amz-target:",
            target,
            "\n\n",
            HEADERS,
            "\n",
            &hash,
        ];
        let signature =
            signing.chain_update(hex(Sha256::digest(request.concat()).into())).finalize();
        (&self.time, [self.header.as_str(), &hex(signature.into_bytes().into())].concat())
    }

    fn begin(&mut self, key: &AccessKey, now: Timestamp) -> Hmac<Sha256> {
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/{SCOPE}", &time[..8]);
        let derive = |key: Vec<u8>, part| mac(&key, part).finalize().into_bytes().to_vec();
        let signing_key =
            scope.split('/').fold(format!("AWS4{}", key.secret()).into_bytes(), derive);
        let signing = mac(&signing_key, &format!("{ALGORITHM}\n{time}\n{scope}\n"));
        let header = format!(
            "{ALGORITHM} Credential={}/{scope}, SignedHeaders={HEADERS}, Signature=",
            key.id()
        );
        *self = Self { second: now.as_second(), time, signing: Some(signing.clone()), header };
        signing
    }
}

fn mac(key: &[u8], text: &str) -> Hmac<Sha256> {
    Hmac::new_from_slice(key)
        .map(|mac: Hmac<Sha256>| mac.chain_update(text))
        .expect("HMAC has keys of any length")
}

fn hex(bytes: [u8; 32]) -> String {
    let digits =
        bytes.map(|byte| [byte >> 4, byte & 15].map(|it| b"0123456789abcdef"[usize::from(it)]));
    String::from_utf8(digits.as_flattened().to_vec()).unwrap_or_default()
}
