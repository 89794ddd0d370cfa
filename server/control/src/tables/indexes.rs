//! Adds a global index to a table's record, or marks one for its deletion or rebuild.

use stator_catalog::indexes::IndexRecord;
use stator_catalog::records::TableRecord;
use stator_model::api::{GlobalIndexUpdate, check_global_indexes};
use stator_model::error::ErrorCode;
use stator_model::limits::GLOBAL_INDEXES_MAX;
use stator_model::schema::{GlobalIndex, IndexStatus};
use stator_model::{Error, ErrorKind, Result};
use stator_server_data::formats::WITH_FEEDS;

use super::TableOperations;

impl TableOperations {
    /// Returns the indexes of a table after `update`.
    pub(super) fn update_indexes(
        &self,
        table: &TableRecord,
        update: &GlobalIndexUpdate,
    ) -> Result<Vec<IndexRecord>> {
        let mut indexes = table.settings.indexes.clone();
        let name = match update {
            GlobalIndexUpdate::Create(index) => &index.name,
            GlobalIndexUpdate::Delete(name) | GlobalIndexUpdate::Rebuild(name) => name,
        };
        let other = |index: &&IndexRecord| index.index.name != *name;
        if indexes.iter().filter(other).any(|index| index.status != IndexStatus::Active) {
            let what = "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table";
            let error = Error::new(ErrorKind::LimitExceeded, what);
            return Err(error.with_code(ErrorCode::IndexChangeInProgress));
        }
        let is_local = table.key_schema.local_index(name).is_some();
        let count = indexes.len();
        let known = indexes.iter_mut().find(|index| index.index.name == *name);
        match (update, known) {
            (GlobalIndexUpdate::Create(_), known) if is_local || known.is_some() => {
                let error = Error::validation("Attempting to create an index which already exists");
                return Err(error.with_code(ErrorCode::IndexAlreadyExists));
            }
            (GlobalIndexUpdate::Create(_), _) if count >= GLOBAL_INDEXES_MAX => {
                return Err(Error::new(
                    ErrorKind::LimitExceeded,
                    format!(
                        "Subscriber limit exceeded: Number of global secondary indexes exceeds per-table limit of \
                     {GLOBAL_INDEXES_MAX}"
                    ),
                ));
            }
            (GlobalIndexUpdate::Create(index), _) => {
                self.catalog.check_format(WITH_FEEDS)?;
                indexes.push(IndexRecord::new(index.clone(), self.clock.wall_ms()));
                let all: Vec<&GlobalIndex> = indexes.iter().map(|index| &index.index).collect();
                check_global_indexes(&table.key_schema, &all)?;
            }
            (GlobalIndexUpdate::Delete(name), None) if is_local => {
                return Err(Error::validation(format!(
                    "Cannot delete an index that is not a GlobalSecondaryIndex: {name}"
                )));
            }
            (GlobalIndexUpdate::Delete(_), Some(index)) => index.status = IndexStatus::Deleting,
            // A rebuilt index is a new one with the same name. Its entries are created once the old
            // entries are deleted.
            (GlobalIndexUpdate::Rebuild(_), Some(index)) => {
                let begun_ms = self.clock.wall_ms().max(index.begun_ms + 1);
                *index = IndexRecord::new(index.index.clone(), begun_ms);
            }
            (GlobalIndexUpdate::Delete(_) | GlobalIndexUpdate::Rebuild(_), None) => {
                let what = "Requested resource not found";
                let error = Error::new(ErrorKind::ResourceNotFound, what);
                return Err(error.with_code(ErrorCode::IndexNotFound));
            }
        }
        Ok(indexes)
    }
}
