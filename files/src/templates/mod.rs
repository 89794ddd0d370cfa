//! Reads the definitions of tables for `stator local --init`: CreateTable requests, and templates
//! of CloudFormation and SAM.
//!
//! `plan` sorts files into definitions and data. `yaml` converts YAML to JSON values, `functions`
//! evaluates a template's intrinsic functions, and `resources` turns its tables into requests of
//! DynamoDB's API. The server validates those like any other request. `triggers` reads triggers.

mod functions;
mod plan;
mod resources;
#[cfg(test)]
mod tests;
mod triggers;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde_json::Value;

pub use self::triggers::Trigger;

/// The deepest nesting of values, and of functions.
const DEPTH_MAX: usize = 64;
/// The bytes that aliases or functions may produce from one file.
const EXPANSION_BYTES_MAX: usize = 16 << 20;
/// What each value counts toward that limit, besides its text.
const VALUE_BYTES: usize = 64;

/// The user's values for the parameters of templates, by name.
pub type Parameters = BTreeMap<String, String>;

/// The tables and triggers to create.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Plan {
    /// The tables, in the order of their files.
    pub tables: Vec<Table>,
    /// The triggers, which are created after all tables have their items.
    pub triggers: Vec<Trigger>,
    /// One line for each file, property or parameter that is left out.
    pub notes: Vec<String>,
    known_parameters: BTreeSet<String>,
}

/// A table to create.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Table {
    /// The table's name.
    pub name: String,
    /// The file that defines it.
    pub source: PathBuf,
    /// The body of CreateTable.
    pub request: String,
    /// The operations and bodies for settings that CreateTable lacks.
    pub updates: Vec<(&'static str, String)>,
    /// The files of its items.
    pub data: Vec<PathBuf>,
    logical_id: Option<String>,
}

/// Reads the text of one file. Returns `None` if it has no template, request or trigger.
fn parse(text: &str, is_json: bool, parameters: &Parameters) -> Result<Option<Plan>, String> {
    let documents = if is_json {
        let values = serde_json::Deserializer::from_str(text).into_iter::<Value>();
        values.collect::<Result<Vec<_>, _>>().map_err(|why| format!("invalid JSON: {why}"))?
    } else {
        yaml::parse(text).map_err(|why| format!("invalid YAML: {why}"))?
    };
    let mut plan = None;
    for document in &documents {
        let list = document.as_array().or_else(|| document["tables"].as_array());
        let requests = list.map_or(std::slice::from_ref(document), Vec::as_slice);
        if is_template(document) {
            resources::add_tables(document, parameters, plan.get_or_insert_with(Plan::default))?;
        } else if requests.iter().any(|request| request["KeySchema"].is_array()) {
            for request in requests {
                plan.get_or_insert_with(Plan::default).tables.push(Table::of(request.clone())?);
            }
        }
        // An item of a data file can have an attribute `triggers` too.
        let list = document["triggers"].as_array();
        let list = list.filter(|all| all.iter().any(|it| it["TriggerName"].is_string()));
        for element in list.into_iter().flatten() {
            plan.get_or_insert_with(Plan::default).triggers.push(triggers::listed(element)?);
        }
    }
    Ok(plan)
}

fn is_template(document: &Value) -> bool {
    let is_resource =
        |(id, it): (&String, &Value)| it["Type"].is_string() || id.starts_with("Fn::");
    document["Resources"].as_object().is_some_and(|all| all.iter().any(is_resource))
}

impl Table {
    fn of(request: Value) -> Result<Self, String> {
        let name = scalar_text(&request["TableName"]).ok_or("a table has no TableName")?;
        Ok(Self { name, request: typed("", request).to_string(), ..Self::default() })
    }
}

/// Gives each scalar the type that DynamoDB's API has for the member `name`. Templates mix strings,
/// numbers and booleans freely.
fn typed(name: &str, value: Value) -> Value {
    let is_number = ["Units", "PerSecond", "InDays", "Partitions", "Dimensions"]
        .iter()
        .any(|it| name.ends_with(*it));
    match (scalar_text(&value), value) {
        (Some(text), value) if is_number => text.parse::<u64>().map_or(value, Value::from),
        (Some(text), value) if name.ends_with("Enabled") => {
            boolean(&text).map_or(value, Value::Bool)
        }
        (Some(text), _) => Value::String(text),
        (_, Value::Array(list)) => list.into_iter().map(|it| typed(name, it)).collect(),
        (_, Value::Object(map)) => {
            let members = map.into_iter().filter(|(_, it)| !it.is_null());
            Value::Object(members.map(|(name, it)| (name.clone(), typed(&name, it))).collect())
        }
        (_, value) => value,
    }
}

fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Reads a boolean of YAML 1.1, which CloudFormation uses.
fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// Reads arbitrary bytes as JSON and as YAML.
///
/// # Panics
/// If a request is not JSON, which is a bug.
pub fn fuzz_template(data: &[u8]) {
    for is_json in [true, false] {
        let plan = parse(&String::from_utf8_lossy(data), is_json, &Parameters::new());
        for table in plan.ok().flatten().unwrap_or_default().tables {
            assert!(serde_json::from_str::<serde::de::IgnoredAny>(&table.request).is_ok());
        }
    }
}
