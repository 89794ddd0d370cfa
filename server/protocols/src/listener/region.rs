//! The gRPC service for other clusters, with the same limits as for clients.

use stator_catalog::indexes::kind_of;
use stator_model::api;
use stator_proto::v1;
use stator_server_control::parts::NodeParts;
use stator_server_data::audit::{Event, Line};
use stator_server_data::context::{CallContext, Caller};
use tonic::Status;

use super::client::ClientService;
use super::grpc::{Method, Methods, decode};

type Row = Method<ClientService>;

/// The methods of `stator.v1.Region`.
pub const METHODS: Methods<ClientService> = &[
    (
        "meet",
        Row::Unary(|service, request| {
            Ok(service.answer_other::<v1::MeetRequest, v1::MeetResponse>(
                decode(request)?,
                |node, message, cx| Box::pin(node.regions.accept_region(message, cx)),
            ))
        }),
    ),
    (
        "share_table",
        Row::Unary(|service, request| {
            Ok(service.answer_other::<v1::ShareTableRequest, v1::ShareTableResponse>(
                decode(request)?,
                |node, message, cx| Box::pin(share_table(node, message, cx)),
            ))
        }),
    ),
    (
        "merge_items",
        Row::Unary(|service, request| {
            let request = decode::<v1::MergeItemsRequest>(request)?;
            // Refuse writes to an index: only partitions of this cluster may write to it, not
            // other regions.
            if kind_of(&request.get_ref().table_name) != "table" {
                return Err(Status::not_found("there is no table of that name"));
            }
            Ok(service.answer::<api::MergeItems>(request))
        }),
    ),
];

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
