//! How a policy names access keys: as principals, and by a variable.

use std::borrow::Cow;

use super::Effect;
use crate::{Error, Result};

/// The account of all keys and tables.
pub(super) const ACCOUNT: &str = "000000000000";
pub(super) const USER_NAME: &str = "${aws:username}";

/// The ARN of an access key.
#[must_use]
pub fn user_arn(key_name: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:user/{key_name}")
}

/// The part of an ARN of IAM that follows the account.
fn iam_resource(arn: &str) -> Option<&str> {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, "iam", _, _, resource] => Some(resource),
        _ => None,
    }
}

/// The key that the ARN of a user or a role stands for. A pattern keeps its path, because the last
/// part of `admins/*` would allow all keys.
pub(super) fn key_name_in(arn: &str) -> Option<&str> {
    let ("user" | "role", path) = iam_resource(arn)?.split_once('/')? else { return None };
    if path.contains(['*', '?']) { Some(path) } else { path.rsplit('/').next() }
}

/// A `Principal` of a resource policy.
#[derive(Clone, Debug)]
pub(super) enum Principal {
    Anyone,
    Account,
    Key(String),
}

impl Principal {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let is_id = text.len() == ACCOUNT.len() && text.bytes().all(|it| it.is_ascii_digit());
        match key_name_in(text) {
            _ if text == "*" => Ok(Self::Anyone),
            _ if is_id || iam_resource(text) == Some("root") => Ok(Self::Account),
            Some(name) if !name.is_empty() && !name.contains(['*', '?', '$']) => {
                Ok(Self::Key(name.to_owned()))
            }
            _ => Err(Error::validation(format!(
                "the principal {text:?} is not supported: expected * or {}",
                user_arn("KEY_NAME")
            ))),
        }
    }

    /// As in IAM, an `Allow` for an account leaves the decision to the policies of its keys.
    pub(super) fn matches(&self, key_name: &str, effect: Effect) -> bool {
        match self {
            Self::Anyone => true,
            Self::Account => effect == Effect::Deny,
            Self::Key(name) => name == key_name,
        }
    }
}

/// Checks the variables in a text. Only [`USER_NAME`] remains in the result.
pub(super) fn resolve_variables(text: &str) -> Result<String> {
    let mut pieces = text.split("${");
    let mut resolved = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (name, rest) = piece.split_once('}').unwrap_or_default();
        resolved.push_str(match name.to_ascii_lowercase().as_str() {
            "aws:username" => USER_NAME,
            "aws:principalaccount" | "aws:resourceaccount" => ACCOUNT,
            _ => {
                return Err(Error::validation(format!(
                    "the variable in {text:?} is not supported: write {USER_NAME} for the key's name"
                )));
            }
        });
        resolved.push_str(rest);
    }
    Ok(resolved)
}

/// Replaces [`USER_NAME`]. The name of a key has neither wildcards nor slashes.
pub(super) fn with_key_name<'a>(text: &'a str, key_name: &str) -> Cow<'a, str> {
    if text.contains('$') { text.replace(USER_NAME, key_name).into() } else { text.into() }
}
