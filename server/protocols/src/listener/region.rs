//! The gRPC service for other clusters, with the same limits as for clients.

use stator_catalog::indexes::kind_of;
use stator_model::api;
use stator_proto::v1;
use stator_proto::v1::region_server::Region;
use stator_server_control::parts::NodeParts;
use stator_server_data::audit::{Event, Line};
use stator_server_data::context::{CallContext, Caller};
use tonic::{Response, Status};

use super::client::ClientService;

#[tonic::async_trait]
impl Region for ClientService {
    async fn meet(
        &self,
        request: tonic::Request<v1::MeetRequest>,
    ) -> Result<Response<v1::MeetResponse>, Status> {
        self.answer_other(request, |node, message, cx| {
            Box::pin(node.regions.accept_region(message, cx))
        })
        .await
    }

    async fn share_table(
        &self,
        request: tonic::Request<v1::ShareTableRequest>,
    ) -> Result<Response<v1::ShareTableResponse>, Status> {
        self.answer_other(request, |node, message, cx| Box::pin(share_table(node, message, cx)))
            .await
    }

    async fn merge_items(
        &self,
        request: tonic::Request<v1::MergeItemsRequest>,
    ) -> Result<Response<v1::MergeItemsResponse>, Status> {
        // Refuse writes to an index: only partitions of this cluster may write to it, not other
        // regions.
        if kind_of(&request.get_ref().table_name) != "table" {
            return Err(Status::not_found("there is no table of that name"));
        }
        self.answer::<api::MergeItems>(request).await
    }
}

/// Serves ShareTable, and writes a line to the audit log if the table's regions have changed.
async fn share_table(
    node: &NodeParts,
    request: v1::ShareTableRequest,
    cx: &CallContext,
) -> stator_model::Result<v1::ShareTableResponse> {
    let table = request.table_name.clone();
    let (answer, has_changed) = node.tables.share_table(request, cx).await?;
    if let (true, Caller::Remote(identity, address)) = (has_changed, &cx.caller) {
        let caller = identity.to_string();
        let line = Line::new(&caller, *address, "ShareTable", "", "ok");
        node.access.record(Event::Change, &Line { tables: vec![&table], ..line });
    }
    Ok(answer)
}
