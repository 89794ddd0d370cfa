//! Converts operations on tables in several regions, and the replication requests between their
//! partitions.

use stator_model::api::ReplicaUpdate;
use stator_model::error::{Error, Result};
use stator_model::schema::ReplicaStatus;

use super::{
    WireEnum as _, answered_enum, enum_to_wire, list_from_wire, list_to_wire, missing,
    option_from_wire, option_to_wire, present, present_item, required, required_item,
};
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    MergeItemsRequest => MergeItemsResponse,
}

convert_same_variants! {
    ReplicaStatus { Creating, Active, Deleting }
}

convert_same_fields! {
    api::SourceState <-> SourceState {
        epoch, deliveries, heard_until, knows_until, knows_yours_until, latest, first_hash,
        last_hash, is_whole, place
    };
    api::ItemVersion <-> ItemVersion {
        is_deleted, time, region_name,
        item: present_item / required_item("versions.member.item")
    };
    api::MergeItems <-> MergeItemsRequest {
        table_name, partition, region_name, source_partition, wall_ms,
        source: present / required("source"),
        versions: list_to_wire / list_from_wire
    };
    api::MergeItemsAnswer <-> MergeItemsResponse {
        taken, conflicts,
        source: option_to_wire / option_from_wire
    };
    schema::ReplicaDescription <-> TableReplicaDescription {
        region_name,
        status: enum_to_wire / answered_enum("unknown replica status")
    };
}

/// Converts a protobuf enum value to a `ReplicaStatus`. `None` if it is unspecified or unknown.
#[must_use]
pub fn replica_status(status: i32) -> Option<ReplicaStatus> {
    ReplicaStatus::from_number(status)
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
