//! Reads triggers: from a list, from event source mappings, and from the events of SAM's functions.
//! All have the property names of Lambda's CreateEventSourceMapping.

use std::path::PathBuf;
use std::str::FromStr;

use serde_json::Value;
use stator_model::api::CreateTrigger;

use super::functions::Resolver;
use super::resources::is_table;
use super::{Plan, boolean, scalar_text};
use crate::message::quoted;

const MAPPING: &str = "AWS::Lambda::EventSourceMapping";
const FUNCTION: &str = "AWS::Lambda::Function";
const SAM_FUNCTION: &str = "AWS::Serverless::Function";
const NAME_CHARS_MAX: usize = 64;

/// A trigger to create.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Trigger {
    /// The request that creates it.
    pub request: CreateTrigger,
    /// The file that defines it.
    pub source: PathBuf,
    /// Whether the server starts without it. Many tests need only the tables of a template.
    pub is_optional: bool,
}

/// Reads an element of the list `triggers`.
pub(super) fn listed(element: &Value) -> Result<Trigger, String> {
    let mut request = CreateTrigger::default();
    for (name, value) in element.as_object().into_iter().flatten() {
        if !set(&mut request, name, value)? {
            return Err(format!("a trigger has the unknown property {}", quoted(name)));
        }
    }
    if request.table_name.is_empty() || request.trigger_name.is_empty() {
        return Err("a trigger needs a TableName and a TriggerName".to_owned());
    }
    Ok(Trigger { request, ..Trigger::default() })
}

fn whole<T: FromStr>(name: &str, value: &Value) -> Result<T, String> {
    let number = scalar_text(value).and_then(|text| text.parse().ok());
    number.ok_or_else(|| format!("invalid {name}: expected a whole number"))
}

/// Applies one property. Returns false if it is unknown.
fn set(request: &mut CreateTrigger, name: &str, value: &Value) -> Result<bool, String> {
    let invalid = |expected: &str| format!("invalid {name}: expected {expected}");
    let text = || scalar_text(value).ok_or_else(|| invalid("a string"));
    let switch = || boolean(&text()?).ok_or_else(|| invalid("true or false"));
    let ms = || whole::<u32>(name, value).map(|seconds| seconds.saturating_mul(1000));
    let options = &mut request.options;
    match name {
        _ if value.is_null() => {}
        "TableName" => request.table_name = text()?,
        "TriggerName" => request.trigger_name = text()?,
        "Url" => options.url = Some(text()?),
        "FunctionName" => options.function = Some(text()?),
        "Secret" => options.secret = Some(text()?),
        "Enabled" => options.is_paused = Some(!switch()?),
        "BatchSize" => options.batch_size = Some(whole(name, value)?),
        "MaximumBatchingWindowInSeconds" => options.window_ms = Some(ms()?),
        "TimeoutInSeconds" => options.timeout_ms = Some(ms()?),
        "BisectBatchOnFunctionError" => options.bisects = Some(switch()?),
        "MaximumRetryAttempts" => options.retries_max = Some(whole(name, value)?),
        "MaximumRecordAgeInSeconds" => options.age_max_s = Some(whole(name, value)?),
        "StartingPosition" => match value.as_str() {
            Some("LATEST") => request.starts_at_oldest = false,
            Some("TRIM_HORIZON") => request.starts_at_oldest = true,
            _ => return Err(invalid("LATEST or TRIM_HORIZON")),
        },
        "FunctionResponseTypes" => match value.as_array().map(Vec::as_slice) {
            Some([]) => {}
            Some([it]) if it == "ReportBatchItemFailures" => {
                options.reports_item_failures = Some(true);
            }
            _ => return Err(invalid("[ReportBatchItemFailures]")),
        },
        "FilterCriteria" => {
            options.filters =
                Some(patterns(value).ok_or_else(|| invalid("{Filters: [{Pattern: ...}]}"))?);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Lambda takes a pattern as a string of JSON. A file can also have the object itself.
fn patterns(criteria: &Value) -> Option<Vec<String>> {
    if criteria.as_object()?.is_empty() {
        return Some(Vec::new());
    }
    let text = |pattern: &Value| scalar_text(pattern).unwrap_or_else(|| pattern.to_string());
    criteria["Filters"].as_array()?.iter().map(|it| it.get("Pattern").map(text)).collect()
}

/// Adds the triggers of a template to `plan`. One that cannot be resolved becomes a note.
pub(super) fn add_triggers(template: &Value, resolver: &mut Resolver<'_>, plan: &mut Plan) {
    let resources = &template["Resources"];
    for (id, owner) in resources.as_object().into_iter().flatten() {
        let (properties, mut found) = (&owner["Properties"], Vec::new());
        if owner["Type"] == MAPPING {
            found.push((format!("{id:.255}"), properties, &properties["EventSourceArn"]));
        } else if owner["Type"] == SAM_FUNCTION {
            let events = properties["Events"].as_object().into_iter().flatten();
            for (name, event) in events.filter(|it| it.1["Type"] == "DynamoDB") {
                let properties = &event["Properties"];
                found.push((format!("{id:.255}{name:.255}"), properties, &properties["Stream"]));
            }
        }
        for (name, properties, stream) in found {
            let mapping =
                Mapping { name: &name, resources, owner_id: id, owner, properties, stream };
            if let Err(why) = mapping.add_to(plan, resolver) {
                plan.notes.push(format!("the trigger {name} is left out: {why}"));
            }
        }
    }
}

/// An event source mapping in a template.
struct Mapping<'a> {
    name: &'a str,
    resources: &'a Value,
    /// The resource that declares it: the mapping itself, or a function of SAM.
    owner: &'a Value,
    owner_id: &'a str,
    properties: &'a Value,
    stream: &'a Value,
}

impl Mapping<'_> {
    fn add_to(&self, plan: &mut Plan, resolver: &mut Resolver<'_>) -> Result<(), String> {
        if let Some(condition) = self.owner.get("Condition")
            && !resolver.condition(condition)?
        {
            return Ok(());
        }
        let Some(table) = self.table(resolver)? else { return Ok(()) };
        let mut request = CreateTrigger::default();
        request.table_name = table;
        // CDK's logical ids are long, and end with a hash.
        let excess = self.name.len().saturating_sub(NAME_CHARS_MAX);
        request.trigger_name = self.name.chars().skip(excess).collect();
        request.options.function = Some(self.function(resolver)?);
        for (name, value) in self.properties.as_object().into_iter().flatten() {
            let is_supported = match name.as_str() {
                "EventSourceArn" | "Stream" | "FunctionName" => true,
                // These refer to resources that only AWS has.
                "DestinationConfig" | "KmsKeyArn" | "Tags" => false,
                _ => set(&mut request, name, &resolver.resolve(value)?)?,
            };
            if !is_supported {
                plan.notes.push(format!("{}.{name} is left out: it is not supported", self.name));
            }
        }
        plan.triggers.push(Trigger { request, is_optional: true, ..Trigger::default() });
        Ok(())
    }

    /// Finds the resource that a `Ref`, a `GetAtt` or a `Sub` of one variable names.
    fn referenced(&self, value: &Value) -> Option<(&String, &Value)> {
        let variable = || value["Fn::Sub"].as_str()?.strip_prefix("${")?.strip_suffix('}');
        let forms = [&value["Ref"], &value["Fn::GetAtt"], &value["Fn::GetAtt"][0]];
        let path = forms.into_iter().find_map(Value::as_str).or_else(variable)?;
        self.resources.as_object()?.get_key_value(path.split('.').next()?)
    }

    /// Returns `None` for other sources, such as queues.
    fn table(&self, resolver: &mut Resolver<'_>) -> Result<Option<String>, String> {
        match self.referenced(self.stream) {
            Some((id, it)) if is_table(it) => name_of(id, it, "TableName", resolver).map(Some),
            Some(_) => Ok(None),
            None => {
                let arn = resolver.resolve(self.stream)?;
                let path = arn.as_str().and_then(|it| it.split_once(":table/"));
                Ok(path.and_then(|it| it.1.split('/').next()).map(str::to_owned))
            }
        }
    }

    fn function(&self, resolver: &mut Resolver<'_>) -> Result<String, String> {
        const NAME: &str = "FunctionName";
        if self.owner["Type"] == SAM_FUNCTION {
            return name_of(self.owner_id, self.owner, NAME, resolver);
        }
        match self.referenced(&self.properties[NAME]) {
            Some((id, it)) if it["Type"] == FUNCTION || it["Type"] == SAM_FUNCTION => {
                name_of(id, it, NAME, resolver)
            }
            _ => scalar_text(&resolver.resolve(&self.properties[NAME])?)
                .ok_or_else(|| format!("it has no {NAME}")),
        }
    }
}

/// A resource without a name is named after its logical id.
fn name_of(
    id: &str,
    resource: &Value,
    property: &str,
    resolver: &mut Resolver<'_>,
) -> Result<String, String> {
    let given = resolver.resolve(&resource["Properties"][property])?;
    Ok(scalar_text(&given).unwrap_or_else(|| format!("{id:.255}")))
}
