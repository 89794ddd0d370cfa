//! Connects each gRPC method with the code that answers it.

use stator_consensus::GroupId;
use stator_model::api;
use stator_proto::v1;
use stator_proto::v1::stator_server::Stator;
use stator_server_control::membership::description::{describe_cluster, describe_routes};
use stator_server_control::membership::operations::set_node_state;
use stator_server_data::statements::{ExecuteStatement, ExecuteTransaction};
use stator_server_recovery::lost_quorum::remove_lost_nodes;
use tonic::{Response, Status};

use super::ClientService;
use super::pages::{Next, Pages};

macro_rules! methods {
    (
        typed { $(
            $(#[$doc:meta])* $operation:ident -> $answer:ident $facts:tt {
                handler: $part:ident.$handler:ident $(($extra:expr))?,
                messages: $request:ident -> $response:ident,
                rpc: [$($method:ident)?], peer_id: $id:tt,
            }
        )* }
        others $others:tt
        untyped { $(
            $untyped:ident: $message:ident -> $reply:ident, |$($argument:pat_param),*| $work:expr;
        )* }
    ) => {
        #[tonic::async_trait]
        #[deny(clippy::missing_trait_methods)]
        impl Stator for ClientService {
            $($(
                async fn $method(
                    &self,
                    request: tonic::Request<v1::$request>,
                ) -> Result<Response<v1::$response>, Status> {
                    self.answer::<api::$operation>(request).await
                }
            )?)*

            $(
                async fn $untyped(
                    &self,
                    request: tonic::Request<v1::$message>,
                ) -> Result<Response<v1::$reply>, Status> {
                    self.answer_other(request, |$($argument),*| Box::pin($work)).await
                }
            )*

            type QueryPagesStream = Pages<v1::QueryResponse>;

            async fn query_pages(
                &self,
                request: tonic::Request<v1::QueryRequest>,
            ) -> Result<Response<Self::QueryPagesStream>, Status> {
                self.pages::<api::Query>(request, |request, answer| {
                    request.exclusive_start_key = answer.last_evaluated_key.clone();
                    if request.exclusive_start_key.is_some() { Next::Page } else { Next::End }
                })
            }

            type ScanPagesStream = Pages<v1::ScanResponse>;

            async fn scan_pages(
                &self,
                request: tonic::Request<v1::ScanRequest>,
            ) -> Result<Response<Self::ScanPagesStream>, Status> {
                self.pages::<api::Scan>(request, |request, answer| {
                    request.exclusive_start_key = answer.last_evaluated_key.clone();
                    if request.exclusive_start_key.is_some() { Next::Page } else { Next::End }
                })
            }

            type WatchStream = Pages<v1::WatchResponse>;

            async fn watch(
                &self,
                request: tonic::Request<v1::WatchRequest>,
            ) -> Result<Response<Self::WatchStream>, Status> {
                self.pages::<api::Watch>(request, |request, answer| {
                    let is_first = request.place.is_none();
                    request.place = answer.place.clone();
                    match answer.is_all && answer.items.is_empty() && answer.records.is_empty() {
                        _ if answer.place.is_none() => Next::End,
                        true if !is_first => Next::Later,
                        _ => Next::Page,
                    }
                })
            }

            async fn execute_statement(
                &self,
                request: tonic::Request<v1::ExecuteStatementRequest>,
            ) -> Result<Response<v1::StatementResponse>, Status> {
                self.answer_statements::<ExecuteStatement>(request).await
            }

            async fn execute_transaction(
                &self,
                request: tonic::Request<v1::ExecuteTransactionRequest>,
            ) -> Result<Response<v1::StatementResponse>, Status> {
                self.answer_statements::<ExecuteTransaction>(request).await
            }
        }
    };
}

/// Adds the methods whose handlers take and return protobuf messages.
macro_rules! all_methods {
    ($($table:tt)*) => { methods! { $($table)* untyped {
        describe_cluster: DescribeClusterRequest -> DescribeClusterResponse,
            |node, _, cx| async move { Ok(describe_cluster(&node.membership, cx).await) };
        set_node_state: SetNodeStateRequest -> SetNodeStateResponse,
            |node, message, cx| set_node_state(&node.membership, message, cx);
        remove_lost_nodes: RemoveLostNodesRequest -> RemoveLostNodesResponse,
            |node, message, _| remove_lost_nodes(&node.membership, message);
        describe_routes: DescribeRoutesRequest -> DescribeRoutesResponse,
            |node, it, cx| async move { describe_routes(&node.membership, &it.table_name, cx).await };
        add_region: AddRegionRequest -> AddRegionResponse,
            |node, message, cx| node.regions.add_region(message, cx);
        remove_region: RemoveRegionRequest -> RemoveRegionResponse,
            |node, message, cx| node.regions.remove_region(message, cx);
        list_regions: ListRegionsRequest -> ListRegionsResponse,
            |node, _, cx| node.regions.list_regions(cx);
        set_cluster_copies: SetClusterCopiesRequest -> SetClusterCopiesResponse,
            |node, message, cx| node.tables.set_cluster_copies(message, cx);
        set_strict_zones: SetStrictZonesRequest -> SetStrictZonesResponse,
            |node, message, cx| node.tables.set_strict_zones(message, cx);
        track_exports: TrackExportsRequest -> TrackExportsResponse,
            |node, message, cx| node.backups.track_exports(message, cx);
        set_table_copies: SetTableCopiesRequest -> SetTableCopiesResponse,
            |node, message, cx| node.tables.set_table_copies(message, cx);
        set_throughput_enforcement: SetThroughputEnforcementRequest -> AdoptionResponse,
            |node, message, cx| node.access.set_throughput_enforcement(message, cx);
        create_key: CreateKeyRequest -> KeyResponse,
            |node, message, cx| node.access.create_key(message, cx);
        change_key: ChangeKeyRequest -> KeyResponse,
            |node, message, cx| node.access.change_key(message, cx);
        list_keys: ListKeysRequest -> ListKeysResponse,
            |node, _, cx| node.access.list_keys(cx);
        revoke_certificate: RevokeCertificateRequest -> AdoptionResponse,
            |node, message, cx| node.access.revoke_certificate(message, &node.membership, cx);
        require_tls: RequireTlsRequest -> AdoptionResponse,
            |node, _, cx| node.access.require_tls(cx);
        verify_partition: VerifyPartitionRequest -> VerifyPartitionResponse,
            |node, message, cx| node.verify.verify_partition(GroupId(message.group), cx);
    } } };
}

stator_model::with_operations!(all_methods);
