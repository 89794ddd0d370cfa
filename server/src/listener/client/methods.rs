//! Connects each gRPC method with the code that answers it.

use stator_consensus::GroupId;
use stator_model::api;
use stator_proto::v1;
use stator_proto::v1::stator_server::Stator;
use tonic::{Response, Status};

use super::ClientService;
use super::pages::{Next, Pages};
use crate::membership::description::{describe_cluster, describe_routes};
use crate::membership::operations::set_node_state;

macro_rules! methods {
    (
        typed { $(
            $(#[$doc:meta])* $operation:ident -> $answer:ident $facts:tt {
                handler: $part:ident.$handler:ident,
                messages: $request:ident -> $response:ident,
                rpc: [$($method:ident)?], peer_id: $id:tt,
            }
        )* }
        others $others:tt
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

            type QueryPagesStream = Pages<v1::QueryResponse>;

            async fn query_pages(
                &self,
                request: tonic::Request<v1::QueryRequest>,
            ) -> Result<Response<Self::QueryPagesStream>, Status> {
                let next = |request: &mut api::Query, answer: &api::QueryAnswer| {
                    request.exclusive_start_key = answer.last_evaluated_key.clone();
                    if request.exclusive_start_key.is_some() { Next::Page } else { Next::End }
                };
                self.pages(request, next)
            }

            type ScanPagesStream = Pages<v1::ScanResponse>;

            async fn scan_pages(
                &self,
                request: tonic::Request<v1::ScanRequest>,
            ) -> Result<Response<Self::ScanPagesStream>, Status> {
                let next = |request: &mut api::Scan, answer: &api::ScanAnswer| {
                    request.exclusive_start_key = answer.last_evaluated_key.clone();
                    if request.exclusive_start_key.is_some() { Next::Page } else { Next::End }
                };
                self.pages(request, next)
            }

            type WatchStream = Pages<v1::WatchResponse>;

            async fn watch(
                &self,
                request: tonic::Request<v1::WatchRequest>,
            ) -> Result<Response<Self::WatchStream>, Status> {
                let next = |request: &mut api::Watch, answer: &api::WatchAnswer| {
                    let is_first = request.place.is_none();
                    request.place = answer.place.clone();
                    match answer.is_all && answer.items.is_empty() && answer.records.is_empty() {
                        _ if answer.place.is_none() => Next::End,
                        true if !is_first => Next::Later,
                        _ => Next::Page,
                    }
                };
                self.pages(request, next)
            }

            async fn execute_statement(
                &self,
                request: tonic::Request<v1::ExecuteStatementRequest>,
            ) -> Result<Response<v1::StatementResponse>, Status> {
                self.answer_statements(request).await
            }

            async fn execute_transaction(
                &self,
                request: tonic::Request<v1::ExecuteTransactionRequest>,
            ) -> Result<Response<v1::StatementResponse>, Status> {
                self.answer_statements(request).await
            }

            async fn tag_resource(
                &self,
                request: tonic::Request<v1::TagResourceRequest>,
            ) -> Result<Response<v1::TagResourceResponse>, Status> {
                self.answer_tags(request.map(|it| (it.table_name, Some(it.tags)))).await?;
                Ok(Response::new(v1::TagResourceResponse {}))
            }

            async fn list_tags_of_resource(
                &self,
                request: tonic::Request<v1::ListTagsOfResourceRequest>,
            ) -> Result<Response<v1::ListTagsOfResourceResponse>, Status> {
                let tags = self.answer_tags(request.map(|it| (it.table_name, None))).await?;
                Ok(Response::new(v1::ListTagsOfResourceResponse { tags }))
            }

            async fn describe_routes(
                &self,
                request: tonic::Request<v1::DescribeRoutesRequest>,
            ) -> Result<Response<v1::DescribeRoutesResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(async move {
                        describe_routes(&node.membership, &message.table_name, cx).await
                    })
                })
                .await
            }

            async fn add_region(
                &self,
                request: tonic::Request<v1::AddRegionRequest>,
            ) -> Result<Response<v1::AddRegionResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.regions.add_region(message, cx))
                })
                .await
            }

            async fn remove_region(
                &self,
                request: tonic::Request<v1::RemoveRegionRequest>,
            ) -> Result<Response<v1::RemoveRegionResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.regions.remove_region(message, cx))
                })
                .await
            }

            async fn list_regions(
                &self,
                request: tonic::Request<v1::ListRegionsRequest>,
            ) -> Result<Response<v1::ListRegionsResponse>, Status> {
                self.answer_other(request, |node, _, cx| {
                    Box::pin(node.regions.list_regions(cx))
                })
                .await
            }

            async fn describe_cluster(
                &self,
                request: tonic::Request<v1::DescribeClusterRequest>,
            ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
                let permit = self.description_permit();
                self.answer_other(request, |node, _, cx| {
                    Box::pin(async move {
                        let _permit = permit(node)?;
                        Ok(describe_cluster(&node.membership, cx).await)
                    })
                })
                .await
            }

            async fn set_node_state(
                &self,
                request: tonic::Request<v1::SetNodeStateRequest>,
            ) -> Result<Response<v1::SetNodeStateResponse>, Status> {
                let permit = self.description_permit();
                self.answer_other(request, |node, message, cx| {
                    Box::pin(async move {
                        let _permit = permit(node)?;
                        set_node_state(&node.membership, message, cx).await
                    })
                })
                .await
            }

            async fn remove_lost_nodes(
                &self,
                request: tonic::Request<v1::RemoveLostNodesRequest>,
            ) -> Result<Response<v1::RemoveLostNodesResponse>, Status> {
                let permit = self.description_permit();
                self.answer_other(request, |node, message, _| {
                    Box::pin(async move {
                        let _permit = permit(node)?;
                        node.recovery.remove_lost_nodes(message).await
                    })
                })
                .await
            }

            async fn set_cluster_copies(
                &self,
                request: tonic::Request<v1::SetClusterCopiesRequest>,
            ) -> Result<Response<v1::SetClusterCopiesResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.tables.set_cluster_copies(message, cx))
                })
                .await
            }

            async fn track_exports(
                &self,
                request: tonic::Request<v1::TrackExportsRequest>,
            ) -> Result<Response<v1::TrackExportsResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.backups.track_exports(message, cx))
                })
                .await
            }

            async fn set_table_copies(
                &self,
                request: tonic::Request<v1::SetTableCopiesRequest>,
            ) -> Result<Response<v1::SetTableCopiesResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.tables.set_table_copies(message, cx))
                })
                .await
            }

            async fn set_throughput_enforcement(
                &self,
                request: tonic::Request<v1::SetThroughputEnforcementRequest>,
            ) -> Result<Response<v1::AdoptionResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.access.set_throughput_enforcement(message, cx))
                })
                .await
            }

            async fn create_key(
                &self,
                request: tonic::Request<v1::CreateKeyRequest>,
            ) -> Result<Response<v1::KeyResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.access.create_key(message, cx))
                })
                .await
            }

            async fn change_key(
                &self,
                request: tonic::Request<v1::ChangeKeyRequest>,
            ) -> Result<Response<v1::KeyResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.access.change_key(message, cx))
                })
                .await
            }

            async fn list_keys(
                &self,
                request: tonic::Request<v1::ListKeysRequest>,
            ) -> Result<Response<v1::ListKeysResponse>, Status> {
                self.answer_other(request, |node, _, cx| {
                    Box::pin(node.access.list_keys(cx))
                })
                .await
            }

            async fn revoke_certificate(
                &self,
                request: tonic::Request<v1::RevokeCertificateRequest>,
            ) -> Result<Response<v1::AdoptionResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.access.revoke_certificate(message, &node.membership, cx))
                })
                .await
            }

            async fn require_tls(
                &self,
                request: tonic::Request<v1::RequireTlsRequest>,
            ) -> Result<Response<v1::AdoptionResponse>, Status> {
                self.answer_other(request, |node, _, cx| {
                    Box::pin(node.access.require_tls(cx))
                })
                .await
            }

            async fn verify_partition(
                &self,
                request: tonic::Request<v1::VerifyPartitionRequest>,
            ) -> Result<Response<v1::VerifyPartitionResponse>, Status> {
                self.answer_other(request, |node, message, cx| {
                    Box::pin(node.verify.verify_partition(GroupId(message.group), cx))
                })
                .await
            }
        }
    };
}

stator_model::with_operations!(methods);
