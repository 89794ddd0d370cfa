//! Sets and lists the tags of a table.

use std::collections::BTreeMap;

use stator_model::error::Result;
use stator_proto::operation::Effect;
use stator_proto::v1;

use super::GrpcTransport;
use super::cluster::{TIMEOUT, call};

impl GrpcTransport {
    /// Adds tags to a table, or replaces their values.
    ///
    /// # Errors
    /// Those of DynamoDB's `TagResource`.
    pub async fn tag_table(&self, table_name: &str, tags: BTreeMap<String, String>) -> Result<()> {
        let request = v1::TagResourceRequest { table_name: table_name.to_owned(), tags };
        call!(self.tag_resource(request), TIMEOUT).map(drop)
    }

    /// Returns the tags of a table.
    ///
    /// # Errors
    /// Those of DynamoDB's `ListTagsOfResource`.
    pub async fn table_tags(&self, table_name: &str) -> Result<BTreeMap<String, String>> {
        let request = v1::ListTagsOfResourceRequest { table_name: table_name.to_owned() };
        call!(self.list_tags_of_resource(request), TIMEOUT).map(|answer| answer.tags)
    }
}
