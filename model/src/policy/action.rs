//! The actions that a policy can name.

use std::fmt;

use super::Effect;
use super::pattern::matches;
use crate::shape::OPERATIONS;
use crate::{Error, Result};

/// DynamoDB's actions that are not operations. Policies may name those of features that Stator
/// lacks, too.
const OF_DYNAMODB: [&str; 14] = [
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
];

/// Stator's own actions.
const OF_STATOR: [&str; 15] = [
    "AddRegion",
    "DeleteStoredBackups",
    "DescribeCluster",
    "ListRegions",
    "ManageCertificates",
    "ManageKeys",
    "ReadMetrics",
    "ReadStore",
    "RemoveLostNodes",
    "RemoveRegion",
    "RestoreCluster",
    "SetClusterCopies",
    "SetNodeState",
    "SetThroughputEnforcement",
    "VerifyPartition",
];

/// Operations that need the actions of their parts. A `Deny` of one would deny nothing.
const COMPOSITE: [&str; 5] = [
    "BatchExecuteStatement",
    "ExecuteStatement",
    "ExecuteTransaction",
    "TransactGetItems",
    "TransactWriteItems",
];

const FIRST_OF_STATOR: usize = OPERATIONS.len() + OF_DYNAMODB.len();
/// The number of actions that a policy can name.
const COUNT: usize = FIRST_OF_STATOR + OF_STATOR.len();
const _: () = assert!(COUNT + 2 <= u128::BITS as usize);

/// An action of a policy, such as `dynamodb:GetItem`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action(usize);

impl Action {
    /// Reading the metrics of a node.
    pub const READ_METRICS: Self = Self::named("ReadMetrics");
    /// Reading files in the backup store, which may be exports of any table.
    pub const READ_STORE: Self = Self::named("ReadStore");
    /// Asking for the routes of a table. One of [`Action::WITH_ROUTES`] allows it.
    pub(super) const DESCRIBE_ROUTES: Self = Self(COUNT);
    /// The calls between regions, which no policy allows.
    pub(super) const REPLICATE: Self = Self(COUNT + 1);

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
    pub(super) const fn named(name: &str) -> Self {
        let mut at = 0;
        while !Self(at).name().as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
            at += 1;
            assert!(at < COUNT, "unknown action");
        }
        Self(at)
    }

    const fn name(self) -> &'static str {
        match self.0 {
            at if at < OPERATIONS.len() => OPERATIONS[at],
            at if at < FIRST_OF_STATOR => OF_DYNAMODB[at - OPERATIONS.len()],
            at if at < COUNT => OF_STATOR[at - FIRST_OF_STATOR],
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
pub(super) struct Actions(u128);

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
                "is unknown: expected an action that begins with dynamodb: or stator:"
            } else if effect == Effect::Deny && found.iter().all(is_composite) {
                "cannot be denied: deny the actions of its parts, such as dynamodb:PutItem"
            } else {
                all = found.iter().fold(all, |all, action| all | 1 << action.0);
                continue;
            };
            return Err(Error::validation(format!("the action {pattern:?} {why}")));
        }
        Ok(Self(all))
    }

    pub(super) const fn contains(self, action: Action) -> bool {
        self.0 & 1 << action.0 != 0
    }
}
