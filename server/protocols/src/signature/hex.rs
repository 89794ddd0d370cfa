//! Hashes and signatures as hexadecimal text.

use std::ops::Deref;

use sha2::{Digest, Sha256};

/// 32 bytes as text in lower case.
pub(super) struct Hex([[u8; 2]; 32]);

impl Hex {
    pub(super) fn of(bytes: [u8; 32]) -> Self {
        let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
        Self(std::array::from_fn(|at| [digit(bytes[at] >> 4), digit(bytes[at] & 15)]))
    }

    /// The SHA-256 of `bytes`.
    pub(super) fn of_hash(bytes: &[u8]) -> Self {
        Self::of(Sha256::digest(bytes).into())
    }

    pub(super) const fn as_bytes(&self) -> &[u8] {
        self.0.as_flattened()
    }
}

impl Deref for Hex {
    type Target = str;

    fn deref(&self) -> &str {
        str::from_utf8(self.as_bytes()).unwrap_or_default()
    }
}

pub(super) fn unhex(text: &[u8]) -> Option<[u8; 32]> {
    let digits = <&[u8; 64]>::try_from(text).ok()?;
    // The digits of a signature are random, so a branch for each would often be mispredicted.
    let values = digits.map(|digit| VALUES[usize::from(digit)]);
    let is_valid = values.iter().fold(0, |all, value| all | value) < 16;
    is_valid.then(|| std::array::from_fn(|at| values[2 * at] << 4 | values[2 * at + 1]))
}

/// The value of each digit, and 255 for other bytes.
const VALUES: [u8; 256] = {
    let (mut values, mut byte) = ([u8::MAX; 256], 0_u8);
    while byte < 128 {
        if let Some(value) = (byte as char).to_digit(16) {
            values[byte as usize] = value as u8;
        }
        byte += 1;
    }
    values
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_64_hexadecimal_digits_are_read() {
        let bytes = std::array::from_fn(|at| (at * 37) as u8);
        let text = Hex::of(bytes).to_owned();
        assert!(text.starts_with("00254a6f94b9de"));
        let unhex = |text: &str| unhex(text.as_bytes());
        assert_eq!([unhex(&text), unhex(&text.to_uppercase())], [Some(bytes); 2]);
        for start in ["", "000", "0g", "/0", ":0", " 0", "é"] {
            assert_eq!(unhex(&format!("{start}{}", &text[2..])), None, "{start}");
        }
    }
}
