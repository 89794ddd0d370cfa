//! Converts a key's policy of version 0.1.2, a *basic* policy, to ordinary statements.
//!
//! Catalogs and backups keep such a policy until its key gets a new one, so each node converts it
//! whenever it reads the key. IAM's meaning of the same text would allow more.
//!
//! | in a basic policy | so the conversion |
//! |---|---|
//! | a wildcard allows no action that 0.1.2 lacks | lists the allowed actions |
//! | only a pattern for a table allows the actions on its jobs | gives them a statement of their own |
//! | a `Deny` on a table never covers its streams and backups | names their actions by a wildcard |
//! | an ARN never matches the cluster | replaces the path `*` by `table/*` |
//! | `LeadingKeys` allows no request without keys | drops the prefix `ForAllValues` |
//!
//! `server/control/src/upgrade` lists all parts of an upgrade, and says where a new one belongs.

#[cfg(test)]
mod tests;

use stator_model::policy::{Action, Effect, Element, RuleText, Rules};
use stator_model::{Error, Result};

use super::json::Json;
use super::{POLICY_BYTES_MAX, effect, read_statements, required, unsupported};

const LEADING_KEYS: &str = "dynamodb:LeadingKeys";

/// The actions of version 0.1.2, without their prefix. This list never grows.
const BASIC_ACTIONS: &str = "\
    AddRegion BatchExecuteStatement BatchGetItem BatchWriteItem CancelBulkOperation \
    ConditionCheckItem CreateBackup CreateGlobalTable CreateTable CreateTableReplica \
    DeleteBackup DeleteItem DeleteTable DeleteTableReplica DescribeBackup DescribeBulkOperation \
    DescribeCluster DescribeContinuousBackups DescribeContributorInsights DescribeEndpoints \
    DescribeExport DescribeGlobalTable DescribeGlobalTableSettings DescribeImport \
    DescribeKinesisStreamingDestination DescribeLimits DescribeReservedCapacity \
    DescribeReservedCapacityOfferings DescribeStream DescribeTable \
    DescribeTableReplicaAutoScaling DescribeTimeToLive DisableKinesisStreamingDestination \
    EnableKinesisStreamingDestination ExecuteStatement ExecuteTransaction \
    ExportTableToPointInTime GetAbacStatus GetItem GetRecords GetResourcePolicy GetShardIterator \
    ImportTable ListBackups ListBulkOperations ListContributorInsights ListExports \
    ListGlobalTables ListImports ListRegions ListStreams ListTables ListTagsOfResource \
    ManageCertificates ManageKeys PartiQLDelete PartiQLInsert PartiQLSelect PartiQLUpdate \
    PurchaseReservedCapacityOfferings PutItem Query ReadMetrics ReadStore RemoveLostNodes \
    RemoveRegion RestoreCluster RestoreTableFromAwsBackup RestoreTableFromBackup \
    RestoreTableToPointInTime Scan SearchVectors SetClusterCopies SetNodeState \
    SetThroughputEnforcement StartAwsBackupJob StartBulkPutItems TagResource TransactGetItems \
    TransactWriteItems UntagResource UpdateContinuousBackups UpdateContributorInsights \
    UpdateGlobalTable UpdateGlobalTableSettings UpdateGlobalTableVersion UpdateItem \
    UpdateKinesisStreamingDestination UpdateTable UpdateTableReplicaAutoScaling UpdateTimeToLive \
    VerifyPartition";

/// The only condition of a basic policy.
struct LeadingKeys<'a> {
    /// `StringEquals` or `StringLike`.
    operator: &'a str,
    values: Vec<&'a str>,
}

/// A `Resource` of a basic policy.
struct BasicResource {
    /// The pattern that has its meaning in IAM.
    pattern: String,
    /// Whether it can match a table, and not only indexes, streams and backups.
    covers_tables: bool,
}

/// Reads a basic policy. Version 0.1.2 has stored nothing that this refuses.
///
/// # Errors
/// `ValidationException` that names what is invalid or not supported.
pub(super) fn parse_basic(text: &str) -> Result<Rules> {
    let mut rules = Rules::default();
    read_statements(text, POLICY_BYTES_MAX, |json, _| add_statement(json, &mut rules))?;
    Ok(rules)
}

fn add_statement(json: &Json, rules: &mut Rules) -> Result<()> {
    let [_, kind, patterns, resources, condition] =
        json.fields("a statement", ["Sid", "Effect", "Action", "Resource", "Condition"])?;
    let effect = effect(kind)?;
    let patterns = required(patterns, "Action")?.texts("Action")?;
    let resources = required(resources, "Resource")?.texts("Resource")?;
    let condition = condition.map(leading_keys).transpose()?;
    if effect == Effect::Deny && condition.is_some() {
        return Err(Error::validation("a Condition on a Deny is not supported"));
    }
    let resources = resources.into_iter().map(resource).collect::<Result<Vec<_>>>()?;
    let actions = Action::matching(&patterns, effect)?;

    let all: Vec<_> = resources.iter().map(|resource| resource.pattern.as_str()).collect();
    let tables = resources.iter().filter(|resource| resource.covers_tables);
    let tables = tables.map(|resource| resource.pattern.as_str()).collect();
    let mut add = |actions: Vec<String>, resources: Vec<&str>| {
        let actions = actions.iter().map(String::as_str).collect();
        let conditions =
            condition.iter().map(|keys| (keys.operator, LEADING_KEYS, keys.values.clone()));
        // `add` skips a statement without actions or resources.
        let statement = RuleText {
            effect,
            principals: None,
            actions: Element { values: actions, is_negated: false },
            resources: Element { values: resources, is_negated: false },
            conditions: conditions.collect(),
        };
        rules.add(&statement).map(drop)
    };
    if effect == Effect::Deny {
        return add(patterns.into_iter().map(denied_pattern).collect(), all);
    }
    let (on_jobs, others): (Vec<_>, Vec<_>) =
        actions.into_iter().partition(|action| action.job().is_some());
    add(allowed_names(&on_jobs), tables)?;
    add(allowed_names(&others), all)
}

fn allowed_names(actions: &[Action]) -> Vec<String> {
    let names = actions.iter().map(Action::to_string);
    names.filter(|name| is_basic(name)).collect()
}

fn is_basic(action: &str) -> bool {
    let name = action.split_once(':').map(|(_, name)| name);
    BASIC_ACTIONS.split(' ').any(|basic| Some(basic) == name)
}

/// A `Deny` on a table covers its streams and backups only for an action without a wildcard.
fn denied_pattern(pattern: &str) -> String {
    match Action::find(pattern).is_some_and(Action::is_below_table) {
        true => format!("{pattern}*"),
        false => pattern.to_owned(),
    }
}

fn resource(text: &str) -> Result<BasicResource> {
    if text == "*" {
        return Ok(BasicResource { pattern: text.to_owned(), covers_tables: true });
    }
    let refused = |why: &str| Err(Error::validation(format!("the resource {text:?} {why}")));
    if text.contains("${") {
        return refused("has a variable, which is not supported");
    }
    let ["arn", partition, "dynamodb", region, account, path] =
        text.splitn(6, ':').collect::<Vec<_>>()[..]
    else {
        return refused("is invalid: expected * or arn:aws:dynamodb:*:*:table/NAME");
    };
    let path = if path == "*" { "table/*" } else { path };
    // `Rules::add` checks the names.
    let covers_tables = match path.split('/').collect::<Vec<_>>()[..] {
        ["table", _] => true,
        ["table", _, "*"] | ["table", _, "stream" | "backup", "*"] | ["table", _, "index", _] => {
            false
        }
        ["table", _, "stream", _] => {
            return refused("has the label of a stream, which is not supported: write stream/*");
        }
        _ => {
            return refused(
                "is not supported: expected table/NAME, table/NAME/index/NAME, \
                 table/NAME/stream/* or table/NAME/backup/*",
            );
        }
    };
    let pattern = format!("arn:{partition}:dynamodb:{region}:{account}:{path}");
    Ok(BasicResource { pattern, covers_tables })
}

fn leading_keys(condition: &Json) -> Result<LeadingKeys<'_>> {
    let mut tests = Vec::new();
    for (written, keys) in condition.members("a Condition")? {
        let operator = written.strip_prefix("ForAllValues:").unwrap_or(written);
        for (key, values) in keys.members(written)? {
            if !key.eq_ignore_ascii_case(LEADING_KEYS) {
                return Err(unsupported("the condition key", key, LEADING_KEYS));
            }
            if !matches!(operator, "StringEquals" | "StringLike") {
                let expected = "ForAllValues:StringEquals or ForAllValues:StringLike";
                return Err(unsupported("the operator", written, expected));
            }
            let values = values.texts(LEADING_KEYS)?;
            if let Some(variable) = values.iter().find(|value| value.contains("${")) {
                return Err(unsupported("the variable in", variable, "a fixed text"));
            }
            tests.push(LeadingKeys { operator, values });
        }
    }
    let one = <[_; 1]>::try_from(tests).map(|[test]| test);
    one.map_err(|_| Error::validation(format!("a Condition must test {LEADING_KEYS} exactly once")))
}
