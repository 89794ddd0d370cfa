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
    signing_key: Vec<u8>,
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
        if self.second != now.as_second() {
            let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
            let parts = std::iter::once(&time[..8]).chain(SCOPE.split('/'));
            let first = format!("AWS4{}", key.secret()).into_bytes();
            let signing_key = parts.fold(first, |key, part| mac(&key, part).into());
            *self = Self { second: now.as_second(), time, signing_key };
        }
        let (time, date, hash) = (&self.time, &self.time[..8], hex(&Sha256::digest(body)));
        let request = format!(
            "POST\n/\n\nhost:{host}\nx-amz-date:{time}\nx-amz-target:{target}\n\n{HEADERS}\n{hash}"
        );
        let signed =
            format!("{ALGORITHM}\n{time}\n{date}/{SCOPE}\n{}", hex(&Sha256::digest(request)));
        let (id, signature) = (key.id(), hex(&mac(&self.signing_key, &signed)));
        (
            time,
            format!(
                "{ALGORITHM} Credential={id}/{date}/{SCOPE}, SignedHeaders={HEADERS}, Signature={signature}"
            ),
        )
    }
}

fn mac(key: &[u8], text: &str) -> [u8; 32] {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC has keys of any length");
    mac.chain_update(text).finalize().into_bytes().into()
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}
