//! The parameters of restores, with which the new table can differ from the old one.

use serde_json::{Value, json};
use stator_catalog::options::restore::{IndexOverride, Overrides};
use stator_catalog::records::TableRecord;
use stator_model::Result;
use stator_model::api::{RestoreTableFromBackup, RestoreTableToPointInTime};
use stator_model::error::invalid_request;
use stator_server_control::jobs::records::restore::RestoreRecord;

use super::answer::without_nulls;
use super::capacity::{self, seconds};
use super::fields::Fields;
use super::{Region, options, vector_indexes};

pub(super) fn from_backup(fields: &mut Fields<'_>) -> RestoreTableFromBackup {
    let [arn, target] =
        ["BackupArn", "TargetTableName"].map(|it| fields.text(it).unwrap_or_default());
    RestoreTableFromBackup::new(arn, target)
}

pub(super) fn to_point_in_time(fields: &mut Fields<'_>) -> Result<RestoreTableToPointInTime> {
    let ((Some(source), None) | (None, Some(source))) =
        (fields.text("SourceTableName"), fields.text("SourceTableArn"))
    else {
        return Err(invalid_request(
            "Must provide exactly one of: sourceTableArn, sourceTableName",
        ));
    };
    let mut request =
        RestoreTableToPointInTime::new(source, fields.text("TargetTableName").unwrap_or_default());
    request.moment_ms = fields.time_ms("RestoreDateTime");
    match (request.moment_ms, fields.boolean("UseLatestRestorableTime").unwrap_or_default()) {
        (None, false) => Err(invalid_request(
            "Either one of RestoreDateTime or UseLatestRestorableTime must be specified, but not both",
        )),
        (Some(_), true) => Err(invalid_request(
            "Both RestoreDateTime and UseLatestRestorableTime cannot be set for point-in-time restore request.",
        )),
        _ => Ok(request),
    }
}

/// Adds `RestoreSummary` to the description of a table, while it is being restored.
pub(super) fn add_summary(table: &TableRecord, region: Region<'_>, written: &mut Value) {
    let Some(job) = RestoreRecord::of(table) else { return };
    written["RestoreSummary"] = without_nulls(json!({
        "SourceTableArn": region.table_arn(&job.source_name),
        "RestoreDateTime": seconds(job.moment_ms),
        "RestoreInProgress": true,
        "SourceBackupArn": job.backup_arn.map(|arn| region.own_arn(&arn)),
    }));
}

pub(super) fn take_overrides(fields: &mut Fields<'_>) -> Result<Overrides> {
    const VECTOR: &str = "VectorIndexOverride";
    let vector =
        fields.has(VECTOR).then(|| vector_indexes::take_list(fields, VECTOR)).transpose()?;
    let names = ["BillingMode", "ProvisionedThroughput", "OnDemandThroughput", "SSESpecification"];
    let renamed = names
        .into_iter()
        .filter_map(|it| Some((it.into(), fields.take(&format!("{it}Override"))?)));
    let options = options::take(&mut Fields::new(renamed.collect()))?;
    let mut indexes =
        |name| fields.has(name).then(|| fields.structures(name).map(index_override).collect());
    Ok(Overrides {
        options,
        local: indexes("LocalSecondaryIndexOverride"),
        global: indexes("GlobalSecondaryIndexOverride"),
        vector,
    })
}

fn index_override(mut fields: Fields<'_>) -> IndexOverride {
    let key = |mut key: Fields<'_>| {
        (key.text("AttributeName").unwrap_or_default(), key.is("KeyType", "HASH"))
    };
    let mut projection = fields.structure("Projection").unwrap_or_default();
    let mut attributes = projection.texts("NonKeyAttributes");
    attributes.sort_unstable();
    IndexOverride {
        name: fields.text("IndexName").unwrap_or_default(),
        keys: fields.structures("KeySchema").map(key).collect(),
        projection: (projection.text("ProjectionType").unwrap_or_default(), attributes),
        capacity: capacity::take(&mut fields),
    }
}
