//! IAM's condition operators.
//!
//! A condition is true, false or undecided. It is undecided if it depends on values that the request
//! does not name, such as the partition keys that a scan finds.

use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::net::IpAddr;
use std::time::UNIX_EPOCH;

use ipnet::IpNet;

use super::KeyPattern;
use super::facts::{ConditionKey, Facts, ItemKey};
use super::pattern::matches;
use super::principal::{key_name_in, resolve_variables, user_arn, with_key_name};
use crate::{Error, Number, Result};

/// One operator with one condition key.
#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) key: ConditionKey,
    quantifier: Quantifier,
    is_negated: bool,
    if_exists: bool,
    /// A value of the request must pass one of these, or none if the operator is negated.
    tests: Vec<ValueTest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quantifier {
    /// The operator has no prefix. Several values decide only if they agree.
    Single,
    All,
    Any,
    /// The operator `Null` tests whether the key is absent.
    Absence,
}

#[derive(Clone, Debug)]
enum ValueTest {
    Equals(String),
    EqualsIgnoreCase(String),
    Like(String),
    Compares(&'static [Ordering], Number),
    InNetwork(IpNet),
}

const NEGATED: [&str; 8] = [
    "StringNotEquals",
    "StringNotEqualsIgnoreCase",
    "StringNotLike",
    "ArnNotEquals",
    "ArnNotLike",
    "NumericNotEquals",
    "DateNotEquals",
    "NotIpAddress",
];

impl Condition {
    pub(super) fn parse(operator: &str, key_name: &str, values: &[&str]) -> Result<Self> {
        let key = ConditionKey::from_name(key_name).ok_or_else(|| {
            Error::validation(format!("the condition key {key_name:?} is not supported"))
        })?;
        let (quantifier, name) = match operator.split_once(':') {
            Some(("ForAllValues", name)) => (Quantifier::All, name),
            Some(("ForAnyValue", name)) => (Quantifier::Any, name),
            _ if operator == "Null" => (Quantifier::Absence, "Bool"),
            _ => (Quantifier::Single, operator),
        };
        let if_exists = name.ends_with("IfExists");
        let name = name.strip_suffix("IfExists").unwrap_or(name);
        let is_negated = NEGATED.contains(&name);
        let name = if is_negated { name.replacen("Not", "", 1) } else { name.to_owned() };
        let test = |value: &&str| {
            let mut text = resolve_variables(value)?;
            if key == ConditionKey::PrincipalArn {
                text = key_name_in(&text).map(user_arn).unwrap_or(text);
            }
            ValueTest::parse(&name, &key, text).map_err(|why| {
                Error::validation(format!(
                    "the operator {operator:?} cannot compare {key_name} with {value:?}: {why}"
                ))
            })
        };
        let tests = values.iter().map(test).collect::<Result<_>>()?;
        Ok(Self { key, quantifier, is_negated, if_exists, tests })
    }

    /// The condition of a [`Statement`](super::Statement). It is false for a request without keys.
    pub(super) fn of_leading_keys(patterns: Vec<KeyPattern>) -> Self {
        let tests = patterns.into_iter().map(|pattern| match pattern {
            KeyPattern::Equal(text) => ValueTest::Equals(text),
            KeyPattern::Like(text) => ValueTest::Like(text),
        });
        Self {
            key: ConditionKey::Items(ItemKey::LeadingKeys),
            quantifier: Quantifier::Single,
            is_negated: false,
            if_exists: false,
            tests: tests.collect(),
        }
    }

    /// `None` if it is undecided.
    pub(super) fn holds(&self, facts: &Facts<'_>) -> Option<bool> {
        let values = facts.values(&self.key)?;
        let passes = |value: &str| {
            for test in &self.tests {
                if test.passes(value, facts.call.key_name)? {
                    return Some(!self.is_negated);
                }
            }
            Some(self.is_negated)
        };
        if values.known.is_empty() {
            return match self.quantifier {
                _ if values.is_open => None,
                Quantifier::Absence => passes("true"),
                Quantifier::All => Some(true),
                Quantifier::Any => Some(self.if_exists),
                Quantifier::Single => Some(self.if_exists || self.is_negated),
            };
        }
        let (mut has_true, mut has_false, mut is_open) = (false, false, values.is_open);
        for value in &values.known {
            match passes(value) {
                Some(true) => has_true = true,
                Some(false) => has_false = true,
                None => is_open = true,
            }
        }
        match self.quantifier {
            Quantifier::All | Quantifier::Any
                if (is_open || has_true && has_false) && facts.has_separate_values(&self.key) =>
            {
                None
            }
            Quantifier::All if has_false => Some(false),
            Quantifier::Any if has_true => Some(true),
            _ if is_open => None,
            Quantifier::Absence => passes("false"),
            _ => (has_true != has_false).then_some(has_true),
        }
    }
}

impl ValueTest {
    /// `operator` has no prefix, suffix or negation. The error says what was expected.
    fn parse(operator: &str, key: &ConditionKey, text: String) -> Result<Self, &'static str> {
        const UNKNOWN: &str = "it is not supported for this key";
        let is_time = *key == ConditionKey::Time;
        if let Some(relation) = operator.strip_prefix("Numeric") {
            let number = text.parse().map_err(|_| "expected a number")?;
            return Ok(Self::Compares(orderings(relation).ok_or(UNKNOWN)?, number));
        }
        if let Some(relation) = operator.strip_prefix("Date").filter(|_| is_time) {
            let time = seconds(&text).ok_or("expected a time such as 2026-01-31T08:00:00Z")?;
            return Ok(Self::Compares(orderings(relation).ok_or(UNKNOWN)?, time.into()));
        }
        match operator {
            "Bool" if ["true", "false"].iter().any(|it| text.eq_ignore_ascii_case(it)) => {
                Ok(Self::EqualsIgnoreCase(text))
            }
            "Bool" => Err("expected true or false"),
            _ if is_time => Err(UNKNOWN),
            "StringEquals" | "BinaryEquals" => Ok(Self::Equals(text)),
            "StringEqualsIgnoreCase" => Ok(Self::EqualsIgnoreCase(text)),
            "StringLike" | "ArnEquals" | "ArnLike" => Ok(Self::Like(text)),
            "IpAddress" if *key == ConditionKey::SourceIp => {
                let single = text.parse::<IpAddr>().ok().map(IpNet::from);
                let network = single.or_else(|| text.parse().ok());
                network.map(Self::InNetwork).ok_or("expected a network such as 192.0.2.0/24")
            }
            _ => Err(UNKNOWN),
        }
    }

    /// `None` if the value has another type.
    fn passes(&self, value: &str, key_name: &str) -> Option<bool> {
        Some(match self {
            Self::Equals(text) => with_key_name(text, key_name) == value,
            Self::EqualsIgnoreCase(text) => {
                with_key_name(text, key_name).to_lowercase() == value.to_lowercase()
            }
            Self::Like(pattern) => matches(&with_key_name(pattern, key_name), value),
            Self::Compares(orderings, bound) => {
                orderings.contains(&value.parse::<Number>().ok()?.cmp(bound))
            }
            Self::InNetwork(network) => network.contains(&value.parse::<IpAddr>().ok()?),
        })
    }
}

fn orderings(relation: &str) -> Option<&'static [Ordering]> {
    match relation {
        "Equals" => Some(&[Equal]),
        "LessThan" => Some(&[Less]),
        "LessThanEquals" => Some(&[Less, Equal]),
        "GreaterThan" => Some(&[Greater]),
        "GreaterThanEquals" => Some(&[Greater, Equal]),
        _ => None,
    }
}

/// Reads a time in UTC, a day, or seconds since the Unix epoch.
fn seconds(text: &str) -> Option<u64> {
    if let Ok(seconds) = text.parse() {
        return Some(seconds);
    }
    let time = if text.contains('T') { text.to_owned() } else { format!("{text}T00:00:00Z") };
    let time = time.is_ascii().then(|| humantime::parse_rfc3339(&time))?.ok()?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
