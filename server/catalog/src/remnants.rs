//! The *remnant* of a deleted table: its sealed partitions, which keep only their change logs, so
//! that its streams can be read and its triggers finish. Decision 10 explains the design.
//!
//! A remnant is an active [`TableRecord`] with the table's id, under the name `TABLE#TABLE_ID`,
//! which clients can only delete. So its replicas heal and move like any others. The replicas and
//! the records of partitions keep the table's own name. It needs format 9.

use stator_model::Result;
use stator_model::schema::TableStatus;

use crate::client::{CatalogClient, CatalogTransport};
use crate::indexes::SEPARATOR;
use crate::records::TableRecord;
use crate::requests::CLOSED_ID;
use crate::settings::SettingsRecord;
use crate::stored_options::Heir;

/// The name of the remnant of a table.
pub fn name_of(table_name: &str, table_id: u64) -> String {
    format!("{table_name}{SEPARATOR}{table_id}")
}

impl TableRecord {
    /// The remnant of a table whose partitions are sealed. It keeps only what its readers need.
    fn remnant(&self) -> Self {
        let SettingsRecord { version, taken_up, triggers_version, sealed_ms, .. } = self.settings;
        let settings = SettingsRecord {
            version,
            taken_up,
            triggers_version,
            sealed_ms,
            streams: self.settings.streams.clone(),
            triggers: self.settings.triggers.clone(),
            ..SettingsRecord::default()
        };
        let mut lineage = self.lineage.clone();
        lineage.state.reservations.clear();
        (lineage.truncation, lineage.successor) = (None, None);
        lineage.state.wanted_partitions = None;
        Self {
            name: name_of(&self.name, self.id.into()),
            status: TableStatus::Active,
            settings,
            options: self.options.inherited_by(Heir::Remnant),
            lineage,
            ..self.clone()
        }
    }
}

impl SettingsRecord {
    /// Returns the next version of the settings, which ends the stream and seals the partitions.
    pub fn sealed(&self, now_ms: u64) -> Self {
        Self { sealed_ms: Some(now_ms), ..self.without_stream(now_ms) }
    }
}

impl<T: CatalogTransport> CatalogClient<T> {
    /// Stores the remnant of a sealed table, unless it exists. Returns false if `table` is outdated.
    pub async fn store_remnant(&self, table: &TableRecord) -> Result<bool> {
        // The item lists the first partitions, to which the records of later ones apply.
        let bare = self.bare_table(&table.name).await?;
        let Some(bare) = bare.filter(|it| it.id == table.id && it.settings == table.settings)
        else {
            return Ok(false);
        };
        let mut item = bare.remnant().to_item();
        item.insert(CLOSED_ID.to_owned(), table.id_value());
        if bare.lineage.state.has_records {
            item.insert("layout".to_owned(), "final".into());
        }
        self.create(&item).await.map(|_| true)
    }
}
