//! The policies for the usual kinds of keys.

use serde_json::{Value, json};

/// A usual set of permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// Reads items.
    Read,
    /// Reads and writes items.
    ReadWrite,
    /// Reads streams.
    Stream,
    /// Reads the metrics and the state of the cluster.
    Monitor,
    /// Does everything. If it is limited to some tables, it cannot manage the cluster or its keys.
    Admin,
}

/// `ListTables` takes effect only if the role is for all tables.
const DESCRIBE: &str =
    "DescribeContinuousBackups DescribeTable DescribeTimeToLive ListTables ListTagsOfResource";
const READ: &str = "BatchGetItem ConditionCheckItem GetItem PartiQLSelect Query Scan SearchVectors";
const WRITE: &str =
    "BatchWriteItem DeleteItem PartiQLDelete PartiQLInsert PartiQLUpdate PutItem UpdateItem";
const STREAM: &str = "DescribeStream GetRecords GetShardIterator ListStreams";

/// Returns the policy of these roles for the tables whose names match one of the patterns. Without
/// patterns, it is for all tables.
#[must_use]
pub fn policy_of_roles(roles: &[Role], tables: &[String]) -> String {
    let arns = |table: &String| {
        ["", "/index/*", "/stream/*", "/backup/*"]
            .map(|it| format!("arn:aws:dynamodb:*:*:table/{table}{it}"))
    };
    let resources: Value =
        if tables.is_empty() { "*".into() } else { tables.iter().flat_map(arns).collect() };
    let allow = |actions: Value, resources: &Value| json!({"Effect": "Allow", "Action": actions, "Resource": resources});
    let on_tables = |lists: &[&str]| {
        let names = lists.iter().flat_map(|list| list.split(' '));
        allow(names.map(|name| format!("dynamodb:{name}")).collect(), &resources)
    };
    let statement = |role: &Role| match role {
        Role::Read => on_tables(&[DESCRIBE, READ]),
        Role::ReadWrite => on_tables(&[DESCRIBE, READ, WRITE]),
        Role::Stream => on_tables(&[DESCRIBE, STREAM]),
        Role::Monitor => {
            allow(json!(["stator:DescribeCluster", "stator:ReadMetrics"]), &"*".into())
        }
        Role::Admin => allow("*".into(), &resources),
    };
    // SDKs that discover endpoints call this before anything else.
    let discovery = allow("dynamodb:DescribeEndpoints".into(), &"*".into());
    let statements: Value = roles.iter().map(statement).chain([discovery]).collect();
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}
