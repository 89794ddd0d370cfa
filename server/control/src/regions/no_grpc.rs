//! Stands in for the regions in a build without gRPC, which cannot reach other clusters.

use stator_catalog::records::TableRecord;
use stator_catalog::regions::RegionsRecord;
use stator_model::api::ReplicaUpdate;
use stator_model::{Error, Result};
use stator_server_data::context::CallContext;

pub struct Regions;

impl Regions {
    pub(crate) async fn update_replicas(
        &self,
        _: &TableRecord,
        _: &ReplicaUpdate,
        _: &CallContext,
    ) -> Result<RegionsRecord> {
        Err(Error::validation("This build does not support regions: enable the feature `server`"))
    }
}
