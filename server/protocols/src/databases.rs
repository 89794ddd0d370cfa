//! The names of the separate databases of a server for tests.

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use stator_model::{Error, Result};

const DEFAULT: &str = "default";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
/// The longest encoded name. File systems allow no longer ones.
const BYTES_MAX: usize = 255;

/// `KEY_REGION`, or `default` for requests that name no database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DatabaseName(String);

impl DatabaseName {
    /// # Errors
    /// The name has neither form, or is too long.
    pub fn new(name: &str) -> Result<Self> {
        let encoded = utf8_percent_encode(name, ESCAPED).to_string();
        if encoded.len() > BYTES_MAX {
            return Err(Error::validation(
                "The access key id and the region are too long to name a database",
            ));
        }
        if name != DEFAULT && !name.contains('_') {
            return Err(Error::validation(format!(
                "Invalid database {name:?}: expected KEY_REGION, as in test_us-east-1, or {DEFAULT}"
            )));
        }
        Ok(Self(encoded))
    }

    /// # Errors
    /// The name is too long.
    pub fn of(key_id: &str, region: &str) -> Result<Self> {
        Self::new(&format!("{key_id}_{region}"))
    }

    /// Reads the result of [`Self::encoded`].
    pub fn decode(encoded: &str) -> Option<Self> {
        let name = Self::new(&percent_decode_str(encoded).decode_utf8_lossy());
        name.ok().filter(|name| name.0 == encoded)
    }

    /// The name in a form that is safe as a folder's name, in a URL and in a cookie.
    pub fn encoded(&self) -> &str {
        &self.0
    }

    /// The database's region, if that has the form of AWS's.
    pub fn aws_region(&self) -> Option<&str> {
        self.0.rsplit('_').next().filter(|it| stator_triggers::is_aws_region(it))
    }

    pub fn is_default(&self) -> bool {
        self.0 == DEFAULT
    }
}

impl Default for DatabaseName {
    fn default() -> Self {
        Self(DEFAULT.to_owned())
    }
}

impl fmt::Display for DatabaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&percent_decode_str(&self.0).decode_utf8_lossy())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_gives_a_safe_name_that_can_be_read_back() {
        for character in ('\0'..='\u{17f}').chain(['😀']) {
            let key = format!("../{character}%41");
            let name = DatabaseName::of(&key, "eu-west-1").expect("valid");
            let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"%-_".contains(&byte);
            assert!(name.encoded().bytes().all(is_safe), "{name:?}");
            assert_eq!(name.to_string(), format!("{key}_eu-west-1"));
            assert_eq!(DatabaseName::decode(name.encoded()), Some(name));
        }
    }

    #[test]
    fn invalid_names_are_refused() {
        for name in ["", "key", ".DS_Store", "%ff_a", "_".repeat(BYTES_MAX + 1).as_str()] {
            assert_eq!(DatabaseName::decode(name), None, "{name}");
        }
    }
}
