//! Serves ShareTable, by which another region sends the list of a table's regions.

use futures::future::BoxFuture;
use stator_catalog::records::TableRecord;
use stator_catalog::regions::RegionsRecord;
use stator_catalog::settings::SettingsRecord;
use stator_model::api::CreateTable;
use stator_model::error::ErrorCode;
use stator_model::schema::{KeySchema, ReplicaStatus, TableStatus};
use stator_model::{Error, ErrorKind, Result};
use stator_proto::v1;
use stator_server_data::context::{CallContext, Caller, Identity};
use stator_server_data::wire::{replicas_from_wire, replicas_to_wire};
use stator_storage::partition::regions::OTHERS_MAX;

use super::TableOperations;
use crate::regions::updates::exists;

impl TableOperations {
    /// Handles a list of a table's regions from another region. Returns the list as it is known
    /// here afterwards, and whether the table has changed.
    pub fn share_table<'a>(
        &'a self,
        request: v1::ShareTableRequest,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<(v1::ShareTableResponse, bool)>> {
        Box::pin(async move {
            let replicas = replicas_from_wire(&request.replicas);
            let replicas = replicas.ok_or_else(|| {
                Error::validation(
                    "The other region sent a table setting that this version does not support",
                )
            })?;
            let own = self.regions.own_region(cx).await?.name;
            let received = RegionsRecord {
                identity: request.identity,
                own: own.clone(),
                replicas,
                is_deleted: false,
            };
            if received.others().count() >= OTHERS_MAX {
                return Err(Error::validation("The table is in too many regions"));
            }
            let record = self.service.table_record(&request.table_name, cx).await?;
            let is_certified = matches!(cx.caller, Caller::Remote(Identity::Region(_), _));
            let is_new = received.status() == Some(ReplicaStatus::Creating);
            let known = record.as_ref().and_then(|record| record.settings.regions.as_ref());
            let mut has_changed = false;
            let now = match (&record, known.filter(|known| known.identity == received.identity)) {
                // The sender was removed, and does not know it yet.
                (Some(_), Some(known)) if known.has_given_up(&request.region_name) => known.clone(),
                // A region cannot add itself. One that has the table will announce it (S7).
                (Some(_), Some(known))
                    if is_certified && !known.replicas.contains_key(&request.region_name) =>
                {
                    return Err(Error::new(
                        ErrorKind::AccessDenied,
                        "The table is not shared with this region",
                    ));
                }
                (Some(record), Some(known)) => {
                    let new = known.merged_with(&received.replicas);
                    if new != *known && record.status == TableStatus::Active {
                        let settings = record.settings.with_regions(new.clone());
                        let changed = TableRecord { settings, ..record.clone() };
                        if !self.service.records(cx).change(record, &changed).await? {
                            return Err(busy(&record.name));
                        }
                        has_changed = true;
                        new
                    } else {
                        known.clone()
                    }
                }
                (Some(record), None) if is_new => return Err(exists(&record.name)),
                (None, _) if is_new => {
                    self.create_shared_table(request, &received, cx).await?;
                    has_changed = true;
                    received
                }
                // This region has deleted the shared table, so answer that it has left. A local table
                // with the same name is unrelated.
                _ if received.here().is_some() => received.without(&own),
                _ => received,
            };
            Ok((v1::ShareTableResponse { replicas: replicas_to_wire(&now.replicas) }, has_changed))
        })
    }

    /// Creates a table that other regions already have.
    async fn create_shared_table(
        &self,
        request: v1::ShareTableRequest,
        regions: &RegionsRecord,
        cx: &CallContext,
    ) -> Result<()> {
        let missing = || Error::validation("The other region sent no key schema");
        let create = CreateTable {
            table_name: request.table_name,
            key_schema: KeySchema::try_from(request.key_schema.ok_or_else(missing)?)?,
            partitions: Some(request.partitions),
            deletion_protection: false,
            stream: None,
            global_indexes: Vec::new(),
        };
        create.validate()?;
        let vector =
            self.regions.vector_indexes_in(&request.region_name, &create.table_name).await?;
        let create = create.with_stored_indexes(&vector)?;
        let settings = |first: SettingsRecord| first.with_regions(regions.clone());
        self.create_record(&create, settings, None, None, cx).await.map(|_| ())
    }
}

fn busy(table: &str) -> Error {
    let what = format!("Attempt to change a resource which is still in use: Table: {table}");
    Error::new(ErrorKind::ResourceInUse, what).with_code(ErrorCode::TableInUse)
}
