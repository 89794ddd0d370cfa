//! Deserialization errors that name the attribute.

use std::fmt;

use stator_model::Error as ModelError;

use crate::error::Error;

/// A deserialization error and the path of the attribute that caused it.
#[derive(Debug)]
pub(super) struct PathError {
    message: String,
    /// The path of the attribute, such as `.address.lines[2]`. Empty if the error concerns the
    /// outermost value.
    path: String,
}

impl PathError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), path: String::new() }
    }

    /// Prepends the name of the enclosing attribute to the error's path.
    pub(super) fn in_attribute(self, name: &str) -> Self {
        Self { path: format!(".{name}{}", self.path), ..self }
    }

    /// Prepends the index of the enclosing list element to the error's path.
    pub(super) fn in_element(self, index: usize) -> Self {
        Self { path: format!("[{index}]{}", self.path), ..self }
    }
}

impl fmt::Display for PathError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match self.path.strip_prefix('.').unwrap_or(&self.path) {
            "" => Ok(()),
            path => write!(f, " (attribute {path})"),
        }
    }
}

impl std::error::Error for PathError {}

impl serde::de::Error for PathError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(message.to_string())
    }
}

impl From<ModelError> for PathError {
    fn from(error: ModelError) -> Self {
        Self::new(error.message())
    }
}

impl From<PathError> for Error {
    fn from(error: PathError) -> Self {
        ModelError::validation(error.to_string()).into()
    }
}
