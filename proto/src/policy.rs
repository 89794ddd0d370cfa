//! Policies as JSON, in IAM's format. [`stator_model::policy`] evaluates them.
//!
//! Whatever the evaluator does not know is refused by name, because ignoring it could allow too
//! much (S1). So is a name that appears twice in an object.

mod json;
mod roles;
#[cfg(test)]
mod tests;

use stator_model::policy::{Action, Effect, KeyPattern, Policy, Resource, Statement};
use stator_model::{Error, Result};

use self::json::Json;
pub use self::roles::{Role, policy_of_roles};

/// The longest policy, in bytes.
pub const POLICY_BYTES_MAX: usize = 16 << 10;

const LEADING_KEYS: &str = "dynamodb:LeadingKeys";

/// Reads a policy.
///
/// # Errors
/// `ValidationException` that names what is invalid or not supported.
pub fn parse(text: &str) -> Result<Policy> {
    read(text).map_err(|error| Error::validation(format!("Invalid policy: {}", error.message())))
}

fn read(text: &str) -> Result<Policy> {
    if text.len() > POLICY_BYTES_MAX {
        return Err(Error::validation(format!("it is longer than {POLICY_BYTES_MAX} bytes")));
    }
    let json: Json = serde_json::from_str(text).map_err(|it| Error::validation(it.to_string()))?;
    let [version, _, statements] = json.fields("the policy", ["Version", "Id", "Statement"])?;
    if let Some(version) = version
        && !["2012-10-17", "2008-10-17"].contains(&version.text("Version")?)
    {
        return Err(Error::validation("the Version must be 2012-10-17"));
    }
    let statements = (1..).zip(required(statements, "Statement")?.list()).map(|(number, json)| {
        statement(json)
            .map_err(|it| Error::validation(format!("statement {number}: {}", it.message())))
    });
    statements.collect::<Result<_>>().map(Policy::new)
}

fn statement(json: &Json) -> Result<Statement> {
    let [_, effect, actions, resources, condition] =
        json.fields("a statement", ["Sid", "Effect", "Action", "Resource", "Condition"])?;
    let effect = match required(effect, "Effect")?.text("Effect")? {
        "Allow" => Effect::Allow,
        "Deny" => Effect::Deny,
        other => {
            return Err(Error::validation(format!("the Effect {other:?} is not Allow or Deny")));
        }
    };
    let actions = required(actions, "Action")?.texts("Action")?;
    let resources = required(resources, "Resource")?.texts("Resource")?;
    Statement::new(effect, &actions, &resources, condition.map(leading_keys).transpose()?)
}

fn leading_keys(condition: &Json) -> Result<Vec<KeyPattern>> {
    let mut lists = Vec::new();
    for (operator, keys) in condition.members("a Condition")? {
        let pattern: Option<fn(String) -> KeyPattern> =
            match operator.strip_prefix("ForAllValues:").unwrap_or(operator) {
                "StringEquals" => Some(KeyPattern::Equal),
                "StringLike" => Some(KeyPattern::Like),
                _ => None,
            };
        for (key, values) in keys.members(operator)? {
            if !key.eq_ignore_ascii_case(LEADING_KEYS) {
                return Err(unsupported("the condition key", key, LEADING_KEYS));
            }
            let expected = "ForAllValues:StringEquals or ForAllValues:StringLike";
            let pattern = pattern.ok_or_else(|| unsupported("the operator", operator, expected))?;
            let values = values.texts(LEADING_KEYS)?;
            if let Some(variable) = values.iter().find(|value| value.contains("${")) {
                return Err(unsupported("the variable in", variable, "a fixed text"));
            }
            lists.push(values.into_iter().map(str::to_owned).map(pattern).collect());
        }
    }
    let one = <[_; 1]>::try_from(lists).map(|[list]| list);
    one.map_err(|_| Error::validation(format!("a Condition must test {LEADING_KEYS} exactly once")))
}

fn required<'a>(value: Option<&'a Json>, name: &str) -> Result<&'a Json> {
    value.ok_or_else(|| Error::validation(format!("{name} is missing")))
}

fn unsupported(what: &str, name: &str, expected: &str) -> Error {
    Error::validation(format!("{what} {name:?} is not supported: expected {expected}"))
}

/// Entry point for the fuzzer: reads any bytes as a policy, and evaluates it.
///
/// # Panics
/// If a policy without an `Allow` allows something.
pub fn fuzz_policy(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let Ok(policy) = parse(&text) else { return };
    // JSON can spell each letter with an escape.
    let may_allow = text.contains("Allow") || text.contains('\\');
    let actions = stator_model::api::OperationKind::ALL.iter().map(|kind| kind.need(None).action);
    for action in actions.chain([Action::READ_METRICS]) {
        for resource in [Resource::Cluster, Resource::Table("a"), Resource::Index("a", "b")] {
            let decision = policy.decide(action, resource);
            assert!(may_allow || decision != stator_model::policy::Decision::Allowed);
        }
    }
}
