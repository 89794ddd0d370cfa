//! The permissions that each operation needs (S2).
//!
//! The matches here have no default case, so a new operation does not compile without its action.

use std::slice::from_ref;

use super::{Action, Keys, Resource};
use crate::api::{
    GetItem, OperationKind, ReplicaUpdate, Request, TransactAction, UpdateTable, Watch, WatchFrom,
};
use crate::stream::WatchPlace;

macro_rules! action {
    ($name:ident) => {
        const { Action::named(stringify!($name)) }
    };
}

/// A permission that a request needs.
#[derive(Clone, Copy, Debug)]
pub struct Need<'a> {
    /// What the request does.
    pub action: Action,
    /// What it does that to.
    pub resource: Resource<'a>,
    /// For the condition `dynamodb:LeadingKeys`.
    pub keys: Keys<'a>,
}

impl<'a> Need<'a> {
    /// A permission that does not depend on keys.
    #[must_use]
    pub const fn new(action: Action, resource: Resource<'a>) -> Self {
        Self { action, resource, keys: Keys::Unlimited }
    }

    const fn for_keys(action: Action, table: &'a str, keys: Keys<'a>) -> Self {
        Self { action, resource: Resource::Table(table), keys }
    }

    /// The permission for a statement of PartiQL.
    pub(crate) const fn of_statement(
        kind: OperationKind,
        table: &'a str,
        index: Option<&'a str>,
        keys: Keys<'a>,
    ) -> Self {
        let action = match kind {
            OperationKind::PutItem => action!(PartiQLInsert),
            OperationKind::UpdateItem => action!(PartiQLUpdate),
            OperationKind::DeleteItem => action!(PartiQLDelete),
            _ => action!(PartiQLSelect),
        };
        Self { action, resource: Resource::of(table, index), keys }
    }

    fn of_get(get: &'a GetItem) -> Self {
        Self::for_keys(action!(GetItem), &get.table_name, Keys::Listed(from_ref(&get.key)))
    }
}

impl OperationKind {
    /// The permission for this operation on all items of a table, or on the cluster. Typed requests
    /// and statements know their needs more exactly.
    #[must_use]
    pub fn need(self, table: Option<&str>) -> Need<'_> {
        let name = table.unwrap_or("*");
        let (table, stream, backup, cluster) = (
            Resource::Table(name),
            Resource::Stream(name),
            Resource::Backup(name),
            Resource::Cluster,
        );
        macro_rules! by_name {
            ($($($kind:ident)+ => $resource:ident;)+ @ $($others:tt)*) => {
                match self {
                    $($(Self::$kind => (action!($kind), $resource),)+)+
                    $($others)*
                }
            };
        }
        let (action, resource) = by_name! {
            CreateTable DescribeTable ListTables UpdateTable DeleteTable PutItem GetItem UpdateItem
            DeleteItem Query Scan BatchGetItem BatchWriteItem UpdateTimeToLive DescribeTimeToLive
            TagResource UntagResource ListTagsOfResource PutResourcePolicy DeleteResourcePolicy
            GetResourcePolicy DescribeContinuousBackups DescribeContributorInsights
            DescribeKinesisStreamingDestination DescribeTableReplicaAutoScaling ListBackups
            ListBulkOperations ListContributorInsights ListExports ListGlobalTables ListImports
            TransactWriteItems TransactGetItems ExecuteStatement BatchExecuteStatement
            ExecuteTransaction UpdateContinuousBackups CreateBackup RestoreTableToPointInTime
            ExportTableToPointInTime DescribeExport ImportTable DescribeImport StartBulkPutItems
            DescribeBulkOperation CancelBulkOperation UpdateContributorInsights => table;
            DescribeBackup DeleteBackup RestoreTableFromBackup => backup;
            ListStreams DescribeStream GetShardIterator GetRecords => stream;
            DescribeEndpoints DescribeLimits DescribeCluster ListRegions VerifyPartition AddRegion
            RemoveRegion SetNodeState RemoveLostNodes SetClusterCopies SetThroughputEnforcement
            DeleteStoredBackups => cluster;
            @
            Self::CreateTableWithCopies => (action!(CreateTable), table),
            Self::TrackExports => (action!(BatchWriteItem), table),
            Self::SetTableCopies => (action!(UpdateTable), table),
            Self::DescribeRoutes => (Action::DESCRIBE_ROUTES, table),
            Self::VerifyBackup => (action!(DescribeBackup), backup),
            Self::DescribeRestore => (action!(DescribeTable), table),
            Self::ListStoredTables | Self::ListStoredClusters | Self::ListStoredBackups
            | Self::VerifyStoredTable | Self::RestoreStoredTable | Self::RestoreStoredSettings
                => (action!(RestoreCluster), cluster),
            Self::Watch => (action!(GetRecords), stream),
            Self::CreateKey | Self::ChangeKey | Self::ListKeys => (action!(ManageKeys), cluster),
            Self::RevokeCertificate | Self::RequireTls => (action!(ManageCertificates), cluster),
            Self::MergeItems | Self::ShareTable => (Action::REPLICATE, table),
            Self::Meet => (Action::REPLICATE, cluster),
        };
        Need::new(action, resource)
    }
}

impl Request {
    /// All permissions that the request needs. Only an invalid request has none.
    #[doc(hidden)]
    #[must_use]
    pub fn needs(&self) -> Vec<Need<'_>> {
        let whole = self.kind().need(Some(self.table_name()).filter(|name| !name.is_empty()));
        let with_keys = |keys| vec![Need { keys, ..whole }];
        match self {
            Self::PutItem(it) => with_keys(Keys::InItem(&it.item)),
            Self::GetItem(it) => with_keys(Keys::Listed(from_ref(&it.key))),
            Self::UpdateItem(it) => with_keys(Keys::Listed(from_ref(&it.key))),
            Self::DeleteItem(it) => with_keys(Keys::Listed(from_ref(&it.key))),
            Self::Query(it) => {
                let resource = Resource::of(&it.table_name, it.index_name.as_deref());
                vec![Need { resource, keys: Keys::InQuery(it), ..whole }]
            }
            Self::Scan(it) => {
                let resource = Resource::of(&it.table_name, it.index_name.as_deref());
                vec![Need { resource, ..whole }]
            }
            Self::BatchGetItem(it) => (it.request_items.iter())
                .map(|(table, part)| Need::for_keys(whole.action, table, Keys::Listed(&part.keys)))
                .collect(),
            Self::BatchWriteItem(it) => (it.request_items.iter())
                .map(|(table, writes)| Need::for_keys(whole.action, table, Keys::InWrites(writes)))
                .collect(),
            Self::TransactWriteItems(it) => it.actions.iter().map(TransactAction::need).collect(),
            Self::TransactGetItems(it) => it.gets.iter().map(Need::of_get).collect(),
            Self::UpdateTable(it) => [whole].into_iter().chain(replica_need(it)).collect(),
            Self::Watch(it) => [whole].into_iter().chain(scan_need(it)).collect(),
            Self::RestoreTableFromBackup(it) => restore_needs(whole, &it.target_table_name),
            Self::RestoreTableToPointInTime(it) => restore_needs(whole, &it.target_table_name),
            Self::RestoreStoredSettings(_) => settings_needs(whole),
            Self::UpdateContinuousBackups(_)
            | Self::DescribeContinuousBackups(_)
            | Self::CreateBackup(_)
            | Self::DescribeBackup(_)
            | Self::DeleteBackup(_)
            | Self::ListBackups(_)
            | Self::VerifyBackup(_)
            | Self::DescribeRestore(_)
            | Self::ListStoredTables(_)
            | Self::RestoreStoredTable(_)
            | Self::ListStoredClusters(_)
            | Self::ListStoredBackups(_)
            | Self::VerifyStoredTable(_)
            | Self::DeleteStoredBackups(_)
            | Self::CreateTable(_)
            | Self::CreateTableWithCopies(_)
            | Self::DescribeTable(_)
            | Self::ListTables(_)
            | Self::DeleteTable(_)
            | Self::ListStreams(_)
            | Self::DescribeStream(_)
            | Self::GetShardIterator(_)
            | Self::GetRecords(_)
            | Self::UpdateTimeToLive(_)
            | Self::DescribeTimeToLive(_)
            | Self::MergeItems(_) => vec![whole],
        }
    }
}

impl TransactAction {
    pub(super) fn need(&self) -> Need<'_> {
        let (action, keys) = match self {
            Self::Put(it) => (action!(PutItem), Keys::InItem(&it.item)),
            Self::Update(it) => (action!(UpdateItem), Keys::Listed(from_ref(&it.key))),
            Self::Delete(it) => (action!(DeleteItem), Keys::Listed(from_ref(&it.key))),
            Self::Check(it) => (action!(ConditionCheckItem), Keys::Listed(from_ref(&it.key))),
        };
        Need::for_keys(action, self.table_name(), keys)
    }
}

/// As in IAM, a restore needs its action on the new table too, and the actions on all its items.
fn restore_needs<'a>(source: Need<'a>, target: &'a str) -> Vec<Need<'a>> {
    let writes =
        [action!(PutItem), action!(UpdateItem), action!(DeleteItem), action!(BatchWriteItem)];
    let reads = [action!(GetItem), action!(Query), action!(Scan)];
    let actions = [source.action].into_iter().chain(writes).chain(reads);
    let on_target = actions.map(|action| Need::new(action, Resource::Table(target)));
    [source].into_iter().chain(on_target).collect()
}

/// A restore of settings needs the permission for each change that it can make.
fn settings_needs(restore: Need<'_>) -> Vec<Need<'_>> {
    let actions = [
        restore.action,
        action!(ManageKeys),
        action!(ManageCertificates),
        action!(SetClusterCopies),
        action!(SetThroughputEnforcement),
    ];
    actions.map(|action| Need { action, ..restore }).into()
}

/// Adding a region copies all items there, and removing one deletes them there (S7).
fn replica_need(update: &UpdateTable) -> Option<Need<'_>> {
    let action = match update.replica_update.as_ref()? {
        ReplicaUpdate::Create(_) => action!(CreateTableReplica),
        ReplicaUpdate::Delete(_) => action!(DeleteTableReplica),
    };
    Some(Need::new(action, Resource::Table(&update.table_name)))
}

/// A watch scans its table if its position says so, whatever it has started from.
fn scan_need(watch: &Watch) -> Option<Need<'_>> {
    let scans = match &watch.place {
        Some(place) => place.parse::<WatchPlace>().is_ok_and(|place| place.copying.is_some()),
        None => watch.from == WatchFrom::Items,
    };
    scans.then(|| Need::new(action!(Scan), Resource::Table(&watch.table_name)))
}
