//! The actions that a policy can name.

use std::fmt;

use super::Effect;
use super::pattern::matches;
use crate::api::OWN_ACTIONS;
use crate::shape::OPERATIONS;
use crate::spelling::distance;
use crate::{Error, Result};

/// DynamoDB's actions that are not operations. Policies may name those of features that Stator
/// lacks, too.
const OF_DYNAMODB: [&str; 22] = [
    "ConditionCheckItem",
    "PartiQLDelete",
    "PartiQLInsert",
    "PartiQLSelect",
    "PartiQLUpdate",
    "CreateTableReplica",
    "DeleteTableReplica",
    "DescribeReservedCapacity",
    "DescribeReservedCapacityOfferings",
    "GetAbacStatus",
    "PurchaseReservedCapacityOfferings",
    "RestoreTableFromAwsBackup",
    "StartAwsBackupJob",
    "UpdateGlobalTableVersion",
    "AssociateTableReplica",
    "CreateGlobalTableWitness",
    "DeleteGlobalTableWitness",
    "InjectError",
    "ReadDataForReplication",
    "ReplicateSettings",
    "UpdateAbacStatus",
    "WriteDataForReplication",
];

/// Operations that need the actions of their parts. A `Deny` of one would deny nothing.
const COMPOSITE: [&str; 5] = [
    "BatchExecuteStatement",
    "ExecuteStatement",
    "ExecuteTransaction",
    "TransactGetItems",
    "TransactWriteItems",
];

/// The actions on streams. AWS refuses them in the policy of a table.
const ON_STREAMS: [&str; 4] = ["DescribeStream", "GetRecords", "GetShardIterator", "ListStreams"];
/// The actions on backups. AWS refuses them in any resource policy.
const ON_BACKUPS: [&str; 3] = ["DeleteBackup", "DescribeBackup", "RestoreTableFromBackup"];

const FIRST_OF_STATOR: usize = OPERATIONS.len() + OF_DYNAMODB.len();
/// The number of actions that a policy can name.
const COUNT: usize = FIRST_OF_STATOR + OWN_ACTIONS.len();
const _: () = assert!(COUNT + 2 <= u128::BITS as usize);

/// An action of a policy, such as `dynamodb:GetItem`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action(usize);

impl Action {
    /// Reading the metrics of a node.
    pub const READ_METRICS: Self = Self::named("ReadMetrics");
    /// Reading files in the backup store, which may be exports of any table.
    pub const READ_STORE: Self = Self::named("ReadStore");
    /// Making nodes send the changes of a table to other hosts.
    pub const MANAGE_TRIGGERS: Self = Self::named("ManageTriggers");
    /// Asking for the routes of a table. One of [`Action::WITH_ROUTES`] allows it.
    pub(super) const DESCRIBE_ROUTES: Self = Self(COUNT);
    /// The calls between regions, which no policy allows.
    pub(super) const REPLICATE: Self = Self(COUNT + 1);

    pub(super) const PARTIQL_SELECT: Self = Self::named("PartiQLSelect");
    pub(super) const RESTORE_FROM_BACKUP: Self = Self::named("RestoreTableFromBackup");
    pub(super) const SEARCH_VECTORS: Self = Self::named("SearchVectors");

    pub(super) const WITH_ROUTES: [Self; 10] = [
        Self::named("GetItem"),
        Self::named("PutItem"),
        Self::named("UpdateItem"),
        Self::named("DeleteItem"),
        Self::named("Query"),
        Self::named("Scan"),
        Self::named("BatchGetItem"),
        Self::named("BatchWriteItem"),
        Self::named("ConditionCheckItem"),
        Self::named("DescribeTable"),
    ];

    /// Finds an action while compiling, so that a misspelt name does not compile.
    pub(crate) const fn named(name: &str) -> Self {
        let mut at = 0;
        while !Self(at).name().as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
            at += 1;
            assert!(at <= Self::REPLICATE.0, "unknown action");
        }
        Self(at)
    }

    /// Finds an action of DynamoDB by its whole name, without wildcards.
    #[must_use]
    pub fn find(text: &str) -> Option<Self> {
        let (service, name) = text.split_once(':')?;
        let mut all = (0..FIRST_OF_STATOR).map(Self);
        all.find(|it| {
            service.eq_ignore_ascii_case("dynamodb") && name.eq_ignore_ascii_case(it.name())
        })
    }

    /// The actions that a statement with these patterns names.
    ///
    /// # Errors
    /// `ValidationException` if a pattern matches no action, or denies nothing.
    pub fn matching(patterns: &[&str], effect: Effect) -> Result<Vec<Self>> {
        let actions = Actions::matching(patterns, effect)?;
        Ok((0..COUNT).map(Self).filter(|action| actions.contains(*action)).collect())
    }

    /// Whether it needs only its table's record, and so is served during a truncation.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_only_record(self) -> bool {
        const { [Self::named("DescribeTable"), Self::named("DeleteTable")] }.contains(&self)
    }

    /// Whether its resource is a stream or a backup, and not their table.
    #[must_use]
    pub fn is_below_table(self) -> bool {
        ON_STREAMS.contains(&self.name()) || ON_BACKUPS.contains(&self.name())
    }

    /// Whether `text` names an action that does not belong into the policy of a stream, or else of
    /// a table.
    #[doc(hidden)]
    #[must_use]
    pub fn is_misplaced(text: &str, is_of_stream: bool) -> bool {
        Self::find(text).is_some_and(|action| match action.name() {
            _ if !is_of_stream => action.is_below_table(),
            // The actions on tags and policies.
            name if name.contains("Resource") => false,
            name => name == "ListStreams" || !ON_STREAMS.contains(&name),
        })
    }

    /// For an action on a job of a table, the word for the job in its ARN.
    #[must_use]
    pub fn job(self) -> Option<&'static str> {
        const JOBS: [(Action, &str); 4] = [
            (Action::named("DescribeExport"), "export"),
            (Action::named("DescribeImport"), "import"),
            (Action::named("DescribeBulkOperation"), "bulk-operation"),
            (Action::named("CancelBulkOperation"), "bulk-operation"),
        ];
        JOBS.iter().find(|(action, _)| *action == self).map(|(_, job)| *job)
    }

    /// Whether it puts or deletes a resource policy.
    #[must_use]
    pub fn changes_resource_policy(self) -> bool {
        matches!(self.name(), "PutResourcePolicy" | "DeleteResourcePolicy")
    }

    pub(super) const fn is_of_stator(self) -> bool {
        self.0 >= FIRST_OF_STATOR
    }

    /// Whether its requests name keys and attributes.
    pub(super) fn is_on_items(self) -> bool {
        let name = self.name();
        name.ends_with("Item")
            || name.starts_with("PartiQL")
            || matches!(name, "Query" | "Scan" | "SearchVectors")
    }

    /// Whether it can neither read, copy nor delete items, nor grant that.
    pub(super) fn reaches_no_items(self) -> bool {
        let name = self.name();
        // The failure of a load quotes its first invalid item.
        let quotes_items =
            matches!(name, "DescribeImport" | "ListImports" | "DescribeBulkOperation");
        !self.is_of_stator()
            && !quotes_items
            && (name.starts_with("Describe")
                || name.starts_with("List")
                || matches!(
                    name,
                    "CreateTable" | "GetResourcePolicy" | "TagResource" | "UntagResource"
                ))
    }

    const fn name(self) -> &'static str {
        match self.0 {
            at if at < OPERATIONS.len() => OPERATIONS[at],
            at if at < FIRST_OF_STATOR => OF_DYNAMODB[at - OPERATIONS.len()],
            at if at < COUNT => OWN_ACTIONS[at - FIRST_OF_STATOR],
            COUNT => "DescribeRoutes",
            _ => "Replicate",
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let service = if self.0 < FIRST_OF_STATOR { "dynamodb" } else { "stator" };
        write!(f, "{service}:{}", self.name())
    }
}

/// A set of actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Actions {
    bits: u128,
}

impl Actions {
    /// The actions that match one of the patterns. As in IAM, case does not matter.
    pub(super) fn matching(patterns: &[&str], effect: Effect) -> Result<Self> {
        let names: Vec<_> = (0..COUNT).map(|at| Action(at).to_string().to_lowercase()).collect();
        let mut all = 0;
        for pattern in patterns {
            let lower = pattern.to_ascii_lowercase();
            let matching = (0..COUNT).filter(|at| matches(&lower, &names[*at]));
            let found: Vec<_> = matching.map(Action).collect();
            let is_composite = |action: &Action| COMPOSITE.contains(&action.name());
            let why = if found.is_empty() {
                &format!("is unknown: {}", advice(&lower, &names))
            } else if effect == Effect::Deny && found.iter().all(is_composite) {
                "cannot be denied: deny the actions of its parts, such as dynamodb:PutItem"
            } else {
                all = found.iter().fold(all, |all, action| all | 1 << action.0);
                continue;
            };
            return Err(Error::validation(format!("the action {pattern:?} {why}")));
        }
        Ok(Self { bits: all })
    }

    /// All other actions that a policy can name.
    pub(super) const fn others(self) -> Self {
        Self { bits: !self.bits & ((1_u128 << COUNT) - 1) }
    }

    pub(super) fn without(self, is_removed: impl Fn(Action) -> bool) -> Self {
        let removed = (0..COUNT).filter(|at| is_removed(Action(*at)));
        Self { bits: removed.fold(self.bits, |bits, at| bits & !(1_u128 << at)) }
    }

    pub(super) const fn contains(self, action: Action) -> bool {
        self.bits & 1 << action.0 != 0
    }
}

/// How to correct a pattern that matches none of the `names`. All are in lower case.
fn advice(pattern: &str, names: &[String]) -> String {
    const EDITS_MAX: usize = 2;
    let (service, given) = pattern.split_once(':').unwrap_or(("", pattern));
    if !["", "dynamodb", "stator"].contains(&service) {
        return "expected an action that begins with dynamodb: or stator:".to_owned();
    }
    let names = names.iter().map(|name| name.rsplit(':').next().unwrap_or_default()).enumerate();
    let near = names.filter(|(_, name)| name.len().abs_diff(given.len()) <= EDITS_MAX);
    match near.map(|(at, name)| (distance(given, name), at)).min() {
        Some((..=EDITS_MAX, at)) => format!("did you mean {}?", Action(at)),
        _ => "expected the name of an action, as in dynamodb:GetItem".to_owned(),
    }
}
