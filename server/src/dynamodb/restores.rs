//! The parameters of restores, with which the new table can differ from the old one.

use serde_json::{Value, json};
use stator_catalog::indexes::IndexRecord;
use stator_catalog::records::TableRecord;
use stator_model::api::{RestoreTableFromBackup, RestoreTableToPointInTime};
use stator_model::schema::{GlobalIndex, IndexProjection, KeyAttribute, LocalIndex};
use stator_model::{Error, Result};

use super::Region;
use super::capacity::{CapacityChange, seconds};
use super::fields::Fields;
use super::options::{Options, OptionsChange};
use crate::backups::Source;
use crate::backups::records::RestoreJob;

pub(super) fn invalid_request(problem: impl std::fmt::Display) -> Error {
    Error::validation(format!("Invalid Request: {problem}"))
}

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
    let Some(job) = RestoreJob::of(table) else { return };
    let mut summary = json!({
        "SourceTableArn": region.table_arn(&job.source_name),
        "RestoreDateTime": seconds(job.moment_ms),
        "RestoreInProgress": true,
    });
    if let Some(arn) = job.backup_arn {
        summary["SourceBackupArn"] = region.own_arn(&arn).into();
    }
    written["RestoreSummary"] = summary;
}

/// How the new table differs.
#[derive(Debug, Default)]
pub(super) struct Overrides {
    options: OptionsChange,
    /// The indexes to restore. `None` for all.
    local: Option<Vec<IndexOverride>>,
    global: Option<Vec<IndexOverride>>,
}

/// An index to restore. It has the keys and the projection of an old one, and any name.
#[derive(Debug)]
struct IndexOverride {
    name: String,
    /// The name of each key, and whether it is a partition key.
    keys: Vec<(String, bool)>,
    projection: (String, Vec<String>),
    capacity: CapacityChange,
}

impl IndexOverride {
    fn take(mut fields: Fields<'_>) -> Self {
        let key = |mut key: Fields<'_>| {
            (key.text("AttributeName").unwrap_or_default(), key.is("KeyType", "HASH"))
        };
        let mut projection = fields.structure("Projection").unwrap_or_default();
        let mut attributes = projection.texts("NonKeyAttributes");
        attributes.sort_unstable();
        Self {
            name: fields.text("IndexName").unwrap_or_default(),
            keys: fields.structures("KeySchema").map(key).collect(),
            projection: (projection.text("ProjectionType").unwrap_or_default(), attributes),
            capacity: CapacityChange::take(&mut fields),
        }
    }

    fn matches<'a>(
        &self,
        keys: impl Iterator<Item = (&'a KeyAttribute, bool)>,
        projection: &IndexProjection,
    ) -> bool {
        let mut attributes = match projection {
            IndexProjection::Include(names) => names.clone(),
            _ => Vec::new(),
        };
        attributes.sort_unstable();
        keys.map(|(key, is_partition)| (&key.name, is_partition))
            .eq(self.keys.iter().map(|(name, is)| (name, *is)))
            && (projection.name(), &attributes) == (&self.projection.0, &self.projection.1)
    }

    fn mismatch(&self) -> Error {
        invalid_request(format_args!(
            "Index {} does not match a secondary index that existed in the source table and cannot \
             be created during the restore operation",
            self.name
        ))
    }
}

impl Overrides {
    pub(super) fn take(fields: &mut Fields<'_>) -> Result<Self> {
        if !fields.list("VectorIndexOverride").is_empty() {
            return Err(Error::validation(
                "Stator does not support the parameter VectorIndexOverride",
            ));
        }
        let names =
            ["BillingMode", "ProvisionedThroughput", "OnDemandThroughput", "SSESpecification"];
        let renamed = names
            .into_iter()
            .filter_map(|it| Some((it.into(), fields.take(&format!("{it}Override"))?)));
        let options = OptionsChange::take(&mut Fields::new(renamed.collect()))?;
        let mut indexes = |name| {
            fields.has(name).then(|| fields.structures(name).map(IndexOverride::take).collect())
        };
        Ok(Self {
            options,
            local: indexes("LocalSecondaryIndexOverride"),
            global: indexes("GlobalSecondaryIndexOverride"),
        })
    }

    /// Changes the table that a restore creates.
    ///
    /// # Errors
    /// `ValidationException` if an index is new, or the capacity does not fit the billing mode.
    pub(super) fn apply(&self, mut source: Source) -> Result<Source> {
        let (table, options) = (&mut source.table, &self.options);
        if let Some(wanted) = &self.local {
            let schema = &table.key_schema;
            let find = |wanted: &IndexOverride| {
                let is_same = |it: &&LocalIndex| {
                    wanted.matches(
                        [(&schema.partition, true), (&it.sort, false)].into_iter(),
                        &it.projection,
                    )
                };
                let old =
                    schema.local_indexes.iter().find(is_same).ok_or_else(|| wanted.mismatch())?;
                Ok(LocalIndex { name: wanted.name.clone(), ..old.clone() })
            };
            table.key_schema.local_indexes = wanted.iter().map(find).collect::<Result<_>>()?;
        }
        let old = std::mem::take(&mut table.settings.indexes);
        let mut capacities = Vec::new();
        for wanted in self.global.iter().flatten() {
            let is_same = |it: &&IndexRecord| {
                let partition = it.index.partition_keys().map(|key| (key, true));
                wanted.matches(
                    partition.chain(it.index.sort_keys().map(|key| (key, false))),
                    &it.index.projection,
                )
            };
            let found = old.iter().find(is_same).ok_or_else(|| wanted.mismatch())?;
            let index = GlobalIndex { name: wanted.name.clone(), ..found.index.clone() };
            capacities.push((wanted.name.as_str(), found.index.name.as_str(), wanted.capacity));
            table.settings.indexes.push(IndexRecord { index, ..found.clone() });
        }
        if self.global.is_none() {
            capacities.extend(
                old.iter().map(|it| (&*it.index.name, &*it.index.name, CapacityChange::default())),
            );
            table.settings.indexes.clone_from(&old);
        }
        table.options = Some(Options::of(table)?.restored(options, &capacities)?.to_json()?);
        Ok(source)
    }
}
