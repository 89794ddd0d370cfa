//! `ReplicaUpdates` of UpdateTable, which adds or removes one region.
//!
//! Each region stores its own capacity, table class and encryption key. So a request that sets
//! them for another region is refused by name: tools would otherwise report a change as made.

use stator_model::api::ReplicaUpdate;
use stator_model::{Error, Result};

use super::fields::Fields;

const UPDATES: &str = "ReplicaUpdates";
const INDEXES: &str = "GlobalSecondaryIndexes";
/// The settings of a replica, or of one of its indexes.
const SETTINGS: [&str; 4] = [
    "KMSMasterKeyId",
    "ProvisionedThroughputOverride",
    "OnDemandThroughputOverride",
    "TableClassOverride",
];

/// Removes and parses the request's `ReplicaUpdates`.
pub(super) fn take(fields: &mut Fields<'_>) -> Result<Option<ReplicaUpdate>> {
    let mut updates = Vec::new();
    for mut update in fields.structures(UPDATES) {
        if update.has("Disassociate") {
            return Err(Error::validation(format!(
                "Stator does not support the parameter {UPDATES}.Disassociate"
            )));
        }
        let before = updates.len();
        updates.extend(region(&mut update, "Create")?.map(ReplicaUpdate::Create));
        // Without settings, `Update` is no action.
        region(&mut update, "Update")?;
        updates.extend(region(&mut update, "Delete")?.map(ReplicaUpdate::Delete));
        if updates.len() == before {
            return Err(Error::validation(
                "There are no actions specified in the Replica Update Action of the request.",
            ));
        }
    }
    if updates.len() > 1 {
        return Err(Error::validation(
            "Update table operation with more than one create or delete replica actions not allowed",
        ));
    }
    Ok(updates.pop())
}

/// Returns the region of an action, if the update has this action. Refuses its settings.
fn region(update: &mut Fields<'_>, action: &str) -> Result<Option<String>> {
    let Some(mut replica) = update.structure(action) else { return Ok(None) };
    let region = replica.text("RegionName").unwrap_or_default();
    let setting = |fields: &Fields<'_>| SETTINGS.into_iter().find(|name| fields.has(name));
    let of_index = replica.structures(INDEXES).find_map(|index| setting(&index));
    let of_index = of_index.map(|name| format!("{INDEXES}.{name}"));
    match setting(&replica).map(str::to_owned).or(of_index) {
        Some(name) => Err(Error::validation(format!(
            "Stator does not support the parameter {UPDATES}.{action}.{name}: \
             change the setting with UpdateTable in the region {region}"
        ))),
        None => Ok(Some(region)),
    }
}
