//! Turns the tables of a template into requests of DynamoDB's API.

use serde_json::{Map, Value, json};

use super::functions::Resolver;
use super::triggers::add_triggers;
use super::{Parameters, Plan, Table, typed};

const TABLE: &str = "AWS::DynamoDB::Table";
const GLOBAL_TABLE: &str = "AWS::DynamoDB::GlobalTable";
const SIMPLE_TABLE: &str = "AWS::Serverless::SimpleTable";
const STACKS: [&str; 2] = ["AWS::CloudFormation::Stack", "AWS::Serverless::Application"];

/// The properties that must be resolved, because requests for items depend on them.
const REQUIRED: [&str; 12] = [
    "AttributeDefinitions",
    "BillingMode",
    "GlobalSecondaryIndexes",
    "KeySchema",
    "LocalSecondaryIndexes",
    "OnDemandThroughput",
    "PrimaryKey",
    "ProvisionedThroughput",
    "StreamSpecification",
    "TableName",
    "TimeToLiveSpecification",
    "VectorIndexes",
];
/// The properties that are left out if they cannot be resolved.
const OPTIONAL: [&str; 8] = [
    "ContributorInsightsSpecification",
    "DeletionProtectionEnabled",
    "PointInTimeRecoverySpecification",
    "ResourcePolicy",
    "SSESpecification",
    "TableClass",
    "Tags",
    "WarmThroughput",
];

type Properties = Map<String, Value>;

pub(super) fn is_table(resource: &Value) -> bool {
    matches!(resource["Type"].as_str(), Some(TABLE | GLOBAL_TABLE | SIMPLE_TABLE))
}

/// Adds the tables of a template and their triggers to `plan`. The error names every required
/// property that cannot be resolved.
pub(super) fn add_tables(
    template: &Value,
    parameters: &Parameters,
    plan: &mut Plan,
) -> Result<(), String> {
    let (mut resolver, mut errors) = (Resolver::new(template, parameters), Vec::new());
    for (id, resource) in template["Resources"].as_object().into_iter().flatten() {
        let (id, kind) = (format!("{id:.255}"), resource["Type"].as_str().unwrap_or_default());
        if id.starts_with("Fn::") {
            plan.notes.push(format!("{id} is not supported, so its tables are left out"));
        } else if STACKS.contains(&kind) {
            plan.notes.push(format!("{id} is a nested stack: pass its template to --init too"));
        }
        if !is_table(resource) {
            continue;
        }
        match resource.get("Condition").map(|name| resolver.condition(name)) {
            Some(Ok(false)) => {
                plan.notes.push(format!("{id} is left out: its Condition is false"));
                continue;
            }
            Some(Err(why)) => errors.push(format!("{id}.Condition: {why}")),
            Some(Ok(true)) | None => {}
        }
        let mut properties = Properties::new();
        for (name, value) in resource["Properties"].as_object().into_iter().flatten() {
            let is_required = REQUIRED.contains(&name.as_str());
            let resolved = match is_required || OPTIONAL.contains(&name.as_str()) {
                true => resolver.resolve(value),
                false => Err("it is not supported".to_owned()),
            };
            match resolved {
                Ok(value) => drop(properties.insert(name.clone(), value)),
                Err(why) if is_required => errors.push(format!("{id}.{name}: {why}")),
                Err(why) => plan.notes.push(format!("{id}.{name} is left out: {why}")),
            }
        }
        plan.tables.push(table(id, kind, properties)?);
    }
    add_triggers(template, &mut resolver, plan);
    plan.known_parameters.extend(parameters.keys().filter(|name| resolver.knows(name)).cloned());
    if errors.is_empty() { Ok(()) } else { Err(format!("cannot resolve {}", errors.join("; "))) }
}

fn table(id: String, kind: &str, mut request: Properties) -> Result<Table, String> {
    request.retain(|_, it| !it.is_null() && !it.as_array().is_some_and(Vec::is_empty));
    let name = request.entry("TableName").or_insert_with(|| id.as_str().into()).clone();
    if kind == SIMPLE_TABLE {
        expand_simple_table(&mut request);
    }
    // The capacity of a global table depends on auto scaling.
    if kind != TABLE && !request.contains_key("ProvisionedThroughput") {
        request.insert("BillingMode".into(), "PAY_PER_REQUEST".into());
    }
    if request.get("BillingMode").and_then(Value::as_str) == Some("PAY_PER_REQUEST") {
        remove_throughput(&mut request);
    }
    if let Some(Value::Object(stream)) = request.get_mut("StreamSpecification") {
        stream.insert("StreamEnabled".into(), true.into());
    }
    if let Some(Value::Object(encryption)) = request.get_mut("SSESpecification")
        && let Some(is_enabled) = encryption.remove("SSEEnabled")
    {
        encryption.insert("Enabled".into(), is_enabled);
    }
    if let Some(policy) = request.get_mut("ResourcePolicy") {
        let document = &policy["PolicyDocument"];
        *policy = document.as_str().map_or_else(|| document.to_string(), str::to_owned).into();
    }
    let updates = take_updates(&mut request, &name);
    Ok(Table { updates, logical_id: Some(id), ..Table::of(Value::Object(request))? })
}

/// Replaces SAM's short forms of the key and the tags.
fn expand_simple_table(request: &mut Properties) {
    let key = request.remove("PrimaryKey").unwrap_or_else(|| json!({"Name": "id"}));
    let kind = match key["Type"].as_str() {
        Some("String") | None => "S",
        Some("Number") => "N",
        Some("Binary") => "B",
        Some(other) => other,
    };
    let definitions = json!([{"AttributeName": key["Name"], "AttributeType": kind}]);
    request.insert("AttributeDefinitions".into(), definitions);
    request.insert("KeySchema".into(), json!([{"AttributeName": key["Name"], "KeyType": "HASH"}]));
    if let Some(Value::Object(tags)) = request.remove("Tags") {
        let tags = tags.iter().map(|(key, value)| json!({"Key": key, "Value": value}));
        request.insert("Tags".into(), tags.collect());
    }
}

/// Templates give an on-demand table a throughput of 0, which CreateTable refuses.
fn remove_throughput(owner: &mut Properties) {
    owner.remove("ProvisionedThroughput");
    if let Some(Value::Array(indexes)) = owner.get_mut("GlobalSecondaryIndexes") {
        indexes.iter_mut().filter_map(Value::as_object_mut).for_each(remove_throughput);
    }
}

/// Removes the settings that have operations of their own, and returns those that are enabled.
fn take_updates(request: &mut Properties, table: &Value) -> Vec<(&'static str, String)> {
    let mut enabled = |name: &str, switch: &str| {
        let setting = typed("", request.remove(name)?);
        (setting[switch] == Value::Bool(true)).then_some(setting)
    };
    let expiry = enabled("TimeToLiveSpecification", "Enabled")
        .map(|it| ("UpdateTimeToLive", json!({"TableName": table, "TimeToLiveSpecification": it})));
    let insights = enabled("ContributorInsightsSpecification", "Enabled").map(|it| {
        let body = json!({
            "TableName": table,
            "ContributorInsightsAction": "ENABLE",
            "ContributorInsightsMode": it["Mode"],
        });
        ("UpdateContributorInsights", body)
    });
    let recovery = enabled("PointInTimeRecoverySpecification", "PointInTimeRecoveryEnabled");
    let recovery = recovery.map(|it| {
        let body = json!({"TableName": table, "PointInTimeRecoverySpecification": it});
        ("UpdateContinuousBackups", body)
    });
    let all = [expiry, insights, recovery].into_iter().flatten();
    all.map(|(operation, body)| (operation, typed("", body).to_string())).collect()
}
