//! What the given templates know of each other: their exports, functions and files.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::functions::Resolver;
use super::{Parameters, scalar_text};

/// The most templates through which an export can pass.
const CHAIN_MAX: usize = 8;

#[derive(Default, PartialEq)]
pub(super) struct Stacks {
    /// The value of each export, or why it has none.
    pub(super) exports: BTreeMap<String, Result<Value, String>>,
    /// The functions that the exports refer to.
    pub(super) functions: BTreeSet<String>,
    /// The parameters that the exports use.
    pub(super) parameters: BTreeSet<String>,
    /// The names of the given files, without their folders.
    pub(super) file_names: BTreeSet<String>,
}

impl Stacks {
    pub(super) fn of(templates: &[&Value], parameters: &Parameters) -> Self {
        let mut known = Self::default();
        // An export may import another one, so each round uses the results of the last.
        for _ in 0..CHAIN_MAX {
            let mut next = Self::default();
            for template in templates {
                next.add(template, Resolver::new(template, parameters, &known));
            }
            if next == known {
                break;
            }
            known = next;
        }
        known
    }

    fn add(&mut self, template: &Value, mut resolver: Resolver<'_>) {
        for output in template["Outputs"].as_object().into_iter().flat_map(|it| it.values()) {
            if output.get("Condition").is_some_and(|it| resolver.condition(it) == Ok(false)) {
                continue;
            }
            let name = resolver.resolve(&output["Export"]["Name"]).ok();
            let Some(name) = name.as_ref().and_then(scalar_text) else { continue };
            let mut value = resolver.resolve(&output["Value"]);
            if self.exports.get(&name).is_some_and(|other| *other != value) {
                let advice = format!("use --init-parameter {name:.300}=VALUE");
                value = Err(format!("several templates export {name:.300} ({advice})"));
            }
            self.exports.insert(name, value);
        }
        self.functions.append(&mut resolver.functions);
        self.parameters.append(&mut resolver.used);
    }
}
