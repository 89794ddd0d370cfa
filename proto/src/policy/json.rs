//! The JSON of a policy. Unlike `serde_json::Value`, it refuses a name that appears twice.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use stator_model::{Error, Result};

use super::unsupported;

pub(super) enum Json {
    Text(String),
    List(Vec<Json>),
    Object(BTreeMap<String, Json>),
    /// A boolean or an integer, as text.
    Scalar(String),
    Null,
}

impl Json {
    pub(super) fn members(&self, what: &str) -> Result<&BTreeMap<String, Self>> {
        match self {
            Self::Object(members) => Ok(members),
            _ => Err(Error::validation(format!("{what} must be an object"))),
        }
    }

    /// The members with these names, of an object that has no others.
    pub(super) fn fields<const N: usize>(
        &self,
        what: &str,
        names: [&str; N],
    ) -> Result<[Option<&Self>; N]> {
        let members = self.members(what)?;
        match members.keys().find(|name| !names.contains(&name.as_str())) {
            Some(other) => Err(unsupported("the element", other, &names.join(", "))),
            None => Ok(names.map(|name| members.get(name))),
        }
    }

    pub(super) fn text(&self, what: &str) -> Result<&str> {
        match self {
            Self::Text(text) => Ok(text),
            _ => Err(Error::validation(format!("{what} must be written as a string"))),
        }
    }

    /// The elements of a list. A single value counts as a list of one.
    pub(super) fn list(&self) -> &[Self] {
        match self {
            Self::List(list) => list,
            single => std::slice::from_ref(single),
        }
    }

    /// One string, or a list of at least one.
    pub(super) fn texts(&self, what: &str) -> Result<Vec<&str>> {
        self.filled_list(what)?.iter().map(|json| json.text(what)).collect()
    }

    /// Like [`Json::texts`], but booleans and integers need no quotes.
    pub(super) fn scalars(&self, what: &str) -> Result<Vec<&str>> {
        let scalars = self.filled_list(what)?.iter().map(|json| match json {
            Self::Scalar(text) => Ok(text.as_str()),
            other => other.text(what),
        });
        scalars.collect()
    }

    fn filled_list(&self, what: &str) -> Result<&[Self]> {
        match self.list() {
            [] => Err(Error::validation(format!("{what} is empty"))),
            list => Ok(list),
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, a list or an object")
    }

    fn visit_str<E>(self, text: &str) -> Result<Json, E> {
        Ok(Json::Text(text.to_owned()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Scalar(value.to_string()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Json, E> {
        Ok(Json::Scalar(value.to_string()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Json, E> {
        Ok(Json::Scalar(value.to_string()))
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Json, A::Error> {
        let list = std::iter::from_fn(|| elements.next_element().transpose());
        list.collect::<Result<_, _>>().map(Json::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Json, A::Error> {
        let mut members = BTreeMap::new();
        while let Some(name) = entries.next_key::<String>()? {
            if members.contains_key(&name) {
                return Err(de::Error::custom(format!("{name:?} appears twice")));
            }
            members.insert(name, entries.next_value()?);
        }
        Ok(Json::Object(members))
    }
}
