//! Tests of the expression language as a whole.
//!
//! `golden` runs scripts of expressions and compares the results, `errors` contains the error
//! texts, `limits` tests the limits, and `laws` tests properties of all expressions.

mod errors;
mod golden;
mod laws;
mod limits;
pub(crate) mod notation;
mod stored;

use crate::api::{Names, Values};
use crate::error::Result;
use crate::expr::{Condition, ExpressionKind, KeyCondition, Projection, Substitutions, Update};
use crate::schema::{KeyAttribute, KeySchema, KeyType};
use crate::value::AttributeValue;

/// The names and values that expressions in tests can use.
#[derive(Clone, Debug, Default)]
struct Given {
    names: Names,
    values: Values,
}

impl Given {
    fn name(mut self, key: &str, name: &str) -> Self {
        self.names.insert(key.to_owned(), name.to_owned());
        self
    }

    fn value(mut self, key: &str, value: impl Into<AttributeValue>) -> Self {
        self.values.insert(key.to_owned(), value.into());
        self
    }

    fn substitutions(&self) -> Substitutions<'_> {
        Substitutions::new(&self.names, &self.values).expect("valid placeholders")
    }

    fn filter(&self, text: &str) -> Result<Condition> {
        Condition::parse(ExpressionKind::Filter, text, &mut self.substitutions())
    }

    fn update(&self, text: &str) -> Result<Update> {
        Update::parse(text, &mut self.substitutions())
    }

    fn projection(&self, text: &str) -> Result<Projection> {
        Projection::parse(text, &mut self.substitutions())
    }

    fn key_condition(&self, text: &str, schema: &KeySchema) -> Result<KeyCondition> {
        KeyCondition::parse(text, &mut self.substitutions(), schema)
    }
}

fn schema(partition: (&str, KeyType), sort: Option<(&str, KeyType)>) -> KeySchema {
    let attribute =
        |(name, key_type): (&str, KeyType)| KeyAttribute { name: name.to_owned(), key_type };
    KeySchema::new(attribute(partition), sort.map(attribute))
}

/// The text of the error that a function returns.
fn error_of<T>(outcome: Result<T>) -> String {
    // Avoid `expect_err`, because it would print the accepted value, which can be large.
    outcome.err().expect("invalid input was accepted").message().to_owned()
}
