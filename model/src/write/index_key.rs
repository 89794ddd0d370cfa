//! Error messages for attributes that are invalid as index keys.

use super::{Action, PreparedWrite};
use crate::error::Error;
use crate::expr::Update;

/// The prefix of DynamoDB's messages for an update that makes an index key invalid.
const ATTEMPTED: &str = "The update expression attempted to update";

impl PreparedWrite {
    /// Rewrites an error about an invalid index key with DynamoDB's wording for update expressions. Errors of other writes
    /// stay unchanged, and so does a type mismatch caused directly by a `:value`.
    #[must_use]
    pub fn word_index_error(&self, error: Error) -> Error {
        let Action::Update(Some(update)) = &self.action else { return error };
        match of_update(update, error.message()) {
            Some(message) => error.with_message(message),
            None => error,
        }
    }
}

fn of_update(update: &Update, message: &str) -> Option<String> {
    if let Some((_, rest)) = message.split_once("Type mismatch for Index Key ") {
        let (attribute, _) = rest.rsplit_once(" Expected: ")?;
        let is_known = update.sets_to_value(attribute);
        return (!is_known)
            .then(|| format!("{ATTEMPTED} the secondary index key to unsupported type"));
    }
    if let Some((_, rest)) = message.split_once("A value specified for a secondary index key is ") {
        let (what, _) = rest.rsplit_once(" IndexName: ")?;
        return Some(format!(
            "One or more parameter values are not valid. {ATTEMPTED} a secondary index key to a value that is {what}"
        ));
    }
    let is_too_long = message.contains("has exceeded the");
    is_too_long.then(|| format!("{ATTEMPTED} the secondary index key beyond allowed size limits"))
}
