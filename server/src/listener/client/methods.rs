//! Connects each gRPC method with the code that answers it.

use stator_consensus::GroupId;
use stator_model::api;
use stator_proto::v1;
use stator_proto::v1::stator_server::Stator;
use tonic::{Response, Status};

use super::pages::{Next, Pages};
use super::{ClientService, time};
use crate::context::CallContext;
use crate::membership::description::{describe_cluster, describe_routes};
use crate::membership::operations::set_node_state;
use crate::verify::VERIFY_TIME_MAX;

macro_rules! unary {
    ($($method:ident: $operation:ident, $request:ident => $response:ident;)*) => {
        #[tonic::async_trait]
        impl Stator for ClientService {
            $(
                async fn $method(
                    &self,
                    request: tonic::Request<v1::$request>,
                ) -> Result<Response<v1::$response>, Status> {
                    self.answer::<api::$operation>(request).await
                }
            )*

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

            async fn describe_routes(
                &self,
                request: tonic::Request<v1::DescribeRoutesRequest>,
            ) -> Result<Response<v1::DescribeRoutesResponse>, Status> {
                let routes = async |message: v1::DescribeRoutesRequest, cx: &CallContext| {
                    describe_routes(&self.node.membership, &message.table_name, cx).await
                };
                self.answer_other(request, routes).await
            }

            async fn add_region(
                &self,
                request: tonic::Request<v1::AddRegionRequest>,
            ) -> Result<Response<v1::AddRegionResponse>, Status> {
                let add = async |message, cx: &CallContext| self.node.regions.add_region(message, cx).await;
                self.answer_other(request, add).await
            }

            async fn remove_region(
                &self,
                request: tonic::Request<v1::RemoveRegionRequest>,
            ) -> Result<Response<v1::RemoveRegionResponse>, Status> {
                let remove =
                    async |message, cx: &CallContext| self.node.regions.remove_region(message, cx).await;
                self.answer_other(request, remove).await
            }

            async fn list_regions(
                &self,
                request: tonic::Request<v1::ListRegionsRequest>,
            ) -> Result<Response<v1::ListRegionsResponse>, Status> {
                self.answer_other(request, async |_, cx: &CallContext| self.node.regions.list_regions(cx).await).await
            }

            async fn describe_cluster(
                &self,
                request: tonic::Request<v1::DescribeClusterRequest>,
            ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
                let cluster = async |_, cx: &CallContext| {
                    let _permit = self.description_permit()?;
                    Ok(describe_cluster(&self.node.membership, cx).await)
                };
                self.answer_other(request, cluster).await
            }

            async fn set_node_state(
                &self,
                request: tonic::Request<v1::SetNodeStateRequest>,
            ) -> Result<Response<v1::SetNodeStateResponse>, Status> {
                let set = async |message, cx: &CallContext| {
                    let _permit = self.description_permit()?;
                    set_node_state(&self.node.membership, message, cx).await
                };
                self.answer_other(request, set).await
            }

            async fn remove_lost_nodes(
                &self,
                request: tonic::Request<v1::RemoveLostNodesRequest>,
            ) -> Result<Response<v1::RemoveLostNodesResponse>, Status> {
                let remove = async |message, _: &CallContext| {
                    let _permit = self.description_permit()?;
                    self.node.recovery.remove_lost_nodes(message).await
                };
                self.answer_other(request, remove).await
            }

            async fn set_cluster_copies(
                &self,
                request: tonic::Request<v1::SetClusterCopiesRequest>,
            ) -> Result<Response<v1::SetClusterCopiesResponse>, Status> {
                let set = async |message, cx: &CallContext| self.node.tables.set_cluster_copies(message, cx).await;
                self.answer_other(request, set).await
            }

            async fn set_table_copies(
                &self,
                request: tonic::Request<v1::SetTableCopiesRequest>,
            ) -> Result<Response<v1::SetTableCopiesResponse>, Status> {
                let set = async |message, cx: &CallContext| self.node.tables.set_table_copies(message, cx).await;
                self.answer_other(request, set).await
            }

            async fn verify_partition(
                &self,
                request: tonic::Request<v1::VerifyPartitionRequest>,
            ) -> Result<Response<v1::VerifyPartitionResponse>, Status> {
                let time = time(request.metadata()).unwrap_or(VERIFY_TIME_MAX);
                let cx = self.node.service.background_context(time.min(VERIFY_TIME_MAX));
                let verify = async |message: v1::VerifyPartitionRequest, cx: &CallContext| {
                    self.node.verify.verify_partition(GroupId(message.group), cx).await
                };
                self.answer_other_within(request, cx, verify).await
            }
        }
    };
}

unary! {
    create_table: CreateTable, CreateTableRequest => CreateTableResponse;
    create_table_with_copies: CreateTableWithCopies, CreateTableWithCopiesRequest => CreateTableResponse;
    describe_table: DescribeTable, DescribeTableRequest => DescribeTableResponse;
    list_tables: ListTables, ListTablesRequest => ListTablesResponse;
    update_table: UpdateTable, UpdateTableRequest => UpdateTableResponse;
    delete_table: DeleteTable, DeleteTableRequest => DeleteTableResponse;
    put_item: PutItem, PutItemRequest => PutItemResponse;
    get_item: GetItem, GetItemRequest => GetItemResponse;
    update_item: UpdateItem, UpdateItemRequest => UpdateItemResponse;
    delete_item: DeleteItem, DeleteItemRequest => DeleteItemResponse;
    query: Query, QueryRequest => QueryResponse;
    scan: Scan, ScanRequest => ScanResponse;
    batch_get_item: BatchGetItem, BatchGetItemRequest => BatchGetItemResponse;
    batch_write_item: BatchWriteItem, BatchWriteItemRequest => BatchWriteItemResponse;
    list_streams: ListStreams, ListStreamsRequest => ListStreamsResponse;
    describe_stream: DescribeStream, DescribeStreamRequest => DescribeStreamResponse;
    get_shard_iterator: GetShardIterator, GetShardIteratorRequest => GetShardIteratorResponse;
    get_records: GetRecords, GetRecordsRequest => GetRecordsResponse;
    watch_once: Watch, WatchRequest => WatchResponse;
    update_time_to_live: UpdateTimeToLive, UpdateTimeToLiveRequest => UpdateTimeToLiveResponse;
    describe_time_to_live: DescribeTimeToLive, DescribeTimeToLiveRequest => DescribeTimeToLiveResponse;
}
