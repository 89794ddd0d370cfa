//! The error for an invalid setting.

use std::error::Error;
use std::fmt;

/// An invalid setting: one line with its source, name and value, and what is expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError(String);

impl ConfigError {
    /// Creates an error of the form `invalid key = value: why`.
    #[doc(hidden)]
    pub fn new(key: &str, value: impl fmt::Display, why: impl fmt::Display) -> Self {
        let value = one_line(&value.to_string());
        Self::text(format!("invalid {key} = {value}: {why}"))
    }

    /// Creates an error from free text, joined into one line.
    #[doc(hidden)]
    pub fn text(text: impl Into<String>) -> Self {
        let text: String = text.into();
        Self(one_line(&text))
    }

    /// Prefixes the error with the setting's source, such as a file name.
    pub(super) fn at(self, place: impl fmt::Display) -> Self {
        Self(format!("{place}: {}", self.0))
    }
}

/// Replaces line ends and other control characters, which a value may contain.
fn one_line(text: &str) -> String {
    let parts = text.split(char::is_control).map(str::trim).filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join(" ")
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for ConfigError {}
