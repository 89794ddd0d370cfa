//! Converts operations on tables in several regions, and the replication requests between their
//! partitions.

use stator_model::EncodedItem;
use stator_model::api::{self, ItemVersion, ReplicaUpdate};
use stator_model::error::{Error, Result};
use stator_model::schema::{ReplicaDescription, ReplicaStatus};

use super::{broken_answer, missing};
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    MergeItemsRequest => MergeItemsResponse,
}

convert_same_fields! {
    SourceState <-> SourceState { epoch, deliveries, heard_until, knows_until, knows_yours_until, latest, first_hash, last_hash, is_whole, place }
}

impl From<ItemVersion> for v1::ItemVersion {
    fn from(version: ItemVersion) -> Self {
        let ItemVersion { item, is_deleted, time, region_name } = version;
        Self { item: Some(item.into_bytes()), is_deleted, time, region_name }
    }
}

impl TryFrom<v1::ItemVersion> for ItemVersion {
    type Error = Error;

    fn try_from(version: v1::ItemVersion) -> Result<Self> {
        let item = version.item.ok_or_else(|| missing("versions.member.item"))?;
        Ok(Self {
            item: EncodedItem::from_bytes(item),
            is_deleted: version.is_deleted,
            time: version.time,
            region_name: version.region_name,
        })
    }
}

impl From<api::MergeItems> for v1::MergeItemsRequest {
    fn from(request: api::MergeItems) -> Self {
        Self {
            table_name: request.table_name,
            partition: request.partition,
            region_name: request.region_name,
            source_partition: request.source_partition,
            source: Some(request.source.into()),
            versions: request.versions.into_iter().map(Into::into).collect(),
            wall_ms: request.wall_ms,
        }
    }
}

impl TryFrom<v1::MergeItemsRequest> for api::MergeItems {
    type Error = Error;

    fn try_from(request: v1::MergeItemsRequest) -> Result<Self> {
        let versions = request.versions.into_iter().map(TryInto::try_into);
        Ok(Self {
            table_name: request.table_name,
            partition: request.partition,
            region_name: request.region_name,
            source_partition: request.source_partition,
            source: request.source.ok_or_else(|| missing("source"))?.try_into()?,
            versions: versions.collect::<Result<_>>()?,
            wall_ms: request.wall_ms,
        })
    }
}

impl From<api::MergeItemsAnswer> for v1::MergeItemsResponse {
    fn from(answer: api::MergeItemsAnswer) -> Self {
        let source = answer.source.map(Into::into);
        Self { source, taken: answer.taken, conflicts: answer.conflicts }
    }
}

impl TryFrom<v1::MergeItemsResponse> for api::MergeItemsAnswer {
    type Error = Error;

    fn try_from(answer: v1::MergeItemsResponse) -> Result<Self> {
        let source = answer.source.map(TryInto::try_into).transpose()?;
        Ok(Self { source, taken: answer.taken, conflicts: answer.conflicts })
    }
}

impl From<ReplicaStatus> for v1::ReplicaStatus {
    fn from(status: ReplicaStatus) -> Self {
        match status {
            ReplicaStatus::Creating => Self::Creating,
            ReplicaStatus::Active => Self::Active,
            ReplicaStatus::Deleting => Self::Deleting,
        }
    }
}

/// Converts a protobuf enum value to a `ReplicaStatus`. `None` if it is unspecified or unknown.
#[must_use]
pub fn replica_status(status: i32) -> Option<ReplicaStatus> {
    match v1::ReplicaStatus::try_from(status) {
        Ok(v1::ReplicaStatus::Creating) => Some(ReplicaStatus::Creating),
        Ok(v1::ReplicaStatus::Active) => Some(ReplicaStatus::Active),
        Ok(v1::ReplicaStatus::Deleting) => Some(ReplicaStatus::Deleting),
        Ok(v1::ReplicaStatus::Unspecified) | Err(_) => None,
    }
}

impl From<ReplicaDescription> for v1::TableReplicaDescription {
    fn from(replica: ReplicaDescription) -> Self {
        let status = v1::ReplicaStatus::from(replica.status).into();
        Self { region_name: replica.region_name, status }
    }
}

impl TryFrom<v1::TableReplicaDescription> for ReplicaDescription {
    type Error = Error;

    fn try_from(replica: v1::TableReplicaDescription) -> Result<Self> {
        let status = replica_status(replica.status);
        let status = status.ok_or_else(|| broken_answer("unknown replica status"))?;
        Ok(Self { region_name: replica.region_name, status })
    }
}

impl From<ReplicaUpdate> for v1::ReplicaUpdate {
    fn from(update: ReplicaUpdate) -> Self {
        let update = match update {
            ReplicaUpdate::Create(name) => v1::replica_update::Update::Create(name),
            ReplicaUpdate::Delete(name) => v1::replica_update::Update::Delete(name),
        };
        Self { update: Some(update) }
    }
}

impl TryFrom<v1::ReplicaUpdate> for ReplicaUpdate {
    type Error = Error;

    fn try_from(given: v1::ReplicaUpdate) -> Result<Self> {
        match given.update {
            Some(v1::replica_update::Update::Create(name)) => Ok(Self::Create(name)),
            Some(v1::replica_update::Update::Delete(name)) => Ok(Self::Delete(name)),
            None => Err(missing("replicaUpdates.1.member.create")),
        }
    }
}
