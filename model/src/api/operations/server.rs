//! The table of the operations that only a server has. [`typed`](super::typed) has those of the
//! typed API.
//!
//! A row names a protobuf message or a type of its feature as its request, so it needs no type in
//! this crate and no conversion. Its call of the handler, its gRPC method, the Rust client's call of
//! that method and its place in DynamoDB's API are derived from the row.
//!
//! | column | meaning |
//! |---|---|
//! | `access` | the most that the operation reads or writes: an [`Access`](super::Access) |
//! | `permission` | the action that a policy must allow, and the kind of its resource |
//! | `request` | the type of the request. Its feature implements `ServerRequest` for it |
//! | `answer` | the type that the handler returns |
//! | `handler` | the call that serves the request. Statements also get the server of their `items` |
//! | `rpc` | the method of the gRPC service for clients. `request` and `answer` are its messages |
//! | `http` | whether DynamoDB's API has the operation. `request` then implements `JsonOperation`, or `BoxedOperation` if it has statements |
//!
//! The crate that expands a column resolves its paths: `v1` has the messages of `stator.v1`, and
//! `catalog`, `control`, `recovery`, `regions` and `statements` are parts of the server. This crate
//! only passes them on as tokens.

/// The actions that DynamoDB lacks. Policies name them like `stator:AddRegion`. A row's `permission`
/// compiles only if it is listed here or DynamoDB has it, so a typo cannot create an action.
pub(crate) const OWN_ACTIONS: &[&str] = &[
    "AddRegion",
    "DeleteStoredBackups",
    "DescribeCluster",
    "ListRegions",
    "ListTriggers",
    "ManageCertificates",
    "ManageKeys",
    "ManagePlacement",
    "ManageTriggers",
    "ReadMetrics",
    "ReadStore",
    "RemoveLostNodes",
    "RemoveRegion",
    "RestoreCluster",
    "SetClusterCopies",
    "SetNodeState",
    "SetThroughputEnforcement",
    "TruncateTable",
    "VerifyPartition",
];

/// Calls the macro `$callback` with the rows of the server's operations. Any further tokens precede
/// the rows, so that a macro can receive both tables.
#[doc(hidden)]
#[macro_export]
macro_rules! with_server_operations {
    ($callback:ident $(, $($before:tt)*)?) => {
        $callback! {
            $($($before)*)?
            server {
                // gRPC also has the first two. Their requests are parsed from their messages.
                ExecuteStatement { access: WriteItems, permission: ExecuteStatement on Table } {
                    request: statements::ExecuteStatement, answer: statements::StatementPage,
                    handler: { |node, request, cx, items|
                        request.run(items, &node.service, &node.admission, cx)
                    },
                    rpc: [], http: true,
                }
                ExecuteTransaction { access: WriteItems, permission: ExecuteTransaction on Table } {
                    request: statements::ExecuteTransaction, answer: statements::TransactionAnswer,
                    handler: { |node, request, cx, items|
                        request.run(items, &node.service, &node.admission, cx)
                    },
                    rpc: [], http: true,
                }
                BatchExecuteStatement {
                    access: WriteItems, permission: BatchExecuteStatement on Table
                } {
                    request: statements::BatchExecuteStatement,
                    answer: Vec<statements::StatementOutcome>,
                    handler: { |node, request, cx, items|
                        request.run(items, &node.service, &node.admission, cx)
                    },
                    rpc: [], http: true,
                }
                UpdateContributorInsights {
                    access: ChangeTables, permission: UpdateContributorInsights on Table
                } {
                    request: control::insights::operations::UpdateInsights, answer: (),
                    handler: { |node, request, cx| node.tables.update_insights(request, cx) },
                    rpc: [], http: true,
                }
                PutResourcePolicy { access: ChangeTables, permission: PutResourcePolicy on Table } {
                    request: control::policies::PutResourcePolicy,
                    answer: control::policies::PolicyAnswer,
                    handler: { |node, request, cx| node.tables.put_resource_policy(request, cx) },
                    rpc: [], http: true,
                }
                DeleteResourcePolicy {
                    access: ChangeTables, permission: DeleteResourcePolicy on Table
                } {
                    request: control::policies::DeleteResourcePolicy,
                    answer: control::policies::PolicyAnswer,
                    handler: { |node, request, cx|
                        node.tables.delete_resource_policy(request, cx)
                    },
                    rpc: [], http: true,
                }
                StartBulkPutItems { access: ChangeTables, permission: StartBulkPutItems on Table } {
                    request: control::backups::imports::bulk_puts::StartBulkPutItems,
                    answer: control::backups::bulk::BulkRecord,
                    handler: { |node, request, cx| node.imports.start_bulk_put(request, cx) },
                    rpc: [], http: true,
                }
                CancelBulkOperation {
                    access: ChangeTables, permission: CancelBulkOperation on Table
                } {
                    request: control::backups::imports::bulk_puts::CancelBulkPut,
                    answer: control::backups::bulk::BulkRecord,
                    handler: { |node, request, cx| node.imports.cancel_bulk_put(request, cx) },
                    rpc: [], http: true,
                }
                DescribeBulkOperation {
                    access: ReadTables, permission: DescribeBulkOperation on Table
                } {
                    request: control::backups::imports::bulk_puts::DescribeBulkPut,
                    answer: control::backups::bulk::BulkRecord,
                    handler: { |node, request, cx| node.imports.describe_bulk_put(request, cx) },
                    rpc: [], http: true,
                }
                GetResourcePolicy { access: ReadTables, permission: GetResourcePolicy on Table } {
                    request: control::policies::GetResourcePolicy,
                    answer: Option<catalog::options::policies::ResourcePolicy>,
                    handler: { |node, request, cx| node.tables.get_resource_policy(request, cx) },
                    rpc: [], http: true,
                }
                DescribeContributorInsights {
                    access: ReadTables, permission: DescribeContributorInsights on Table
                } {
                    request: control::insights::operations::InsightsTarget,
                    answer: Option<catalog::options::insights::Switch>,
                    handler: { |node, request, cx| node.tables.describe_insights(request, cx) },
                    rpc: [], http: true,
                }
                DescribeKinesisStreamingDestination {
                    access: ReadTables, permission: DescribeKinesisStreamingDestination on Table
                } {
                    request: control::triggers::kinesis::DescribeKinesis,
                    answer: control::triggers::kinesis::KinesisDescription,
                    handler: { |node, request, cx| node.triggers.describe_kinesis(request, cx) },
                    rpc: [], http: true,
                }
                EnableKinesisStreamingDestination {
                    access: ChangeTables, permission: EnableKinesisStreamingDestination on Table
                } {
                    request: control::triggers::kinesis::EnableKinesis, answer: (),
                    handler: { |node, request, cx| node.triggers.enable_kinesis(request, cx) },
                    rpc: [], http: true,
                }
                UpdateKinesisStreamingDestination {
                    access: ChangeTables, permission: UpdateKinesisStreamingDestination on Table
                } {
                    request: control::triggers::kinesis::UpdateKinesis, answer: (),
                    handler: { |node, request, cx| node.triggers.update_kinesis(request, cx) },
                    rpc: [], http: true,
                }
                DisableKinesisStreamingDestination {
                    access: ChangeTables, permission: DisableKinesisStreamingDestination on Table
                } {
                    request: control::triggers::kinesis::DisableKinesis, answer: (),
                    handler: { |node, request, cx| node.triggers.disable_kinesis(request, cx) },
                    rpc: [], http: true,
                }
                DescribeTableReplicaAutoScaling {
                    access: ReadTables, permission: DescribeTableReplicaAutoScaling on Table
                } {
                    request: control::tables::reports::DescribeAutoScaling,
                    answer: control::tables::operations::TableAnswer,
                    handler: { |node, request, cx| node.tables.describe_table(&request.table, cx) },
                    rpc: [], http: true,
                }
                ListBulkOperations { access: ReadTables, permission: ListBulkOperations on Table } {
                    request: control::backups::imports::bulk_puts::ListBulkPuts,
                    answer: control::backups::bulk::JobPage,
                    handler: { |node, request, cx| node.imports.list_bulk_puts(request, cx) },
                    rpc: [], http: true,
                }
                ListContributorInsights {
                    access: ReadTables, permission: ListContributorInsights on Table
                } {
                    request: control::insights::operations::ListInsights,
                    answer: control::insights::operations::InsightsPage,
                    handler: { |node, request, cx| node.tables.list_insights(request, cx) },
                    rpc: [], http: true,
                }
                ListGlobalTables { access: ReadTables, permission: ListGlobalTables on Table } {
                    request: control::requests::constant::ListGlobalTables, answer: (),
                    handler: { |_, _, _| std::future::ready(Ok(())) },
                    rpc: [], http: true,
                }
                DescribeEndpoints {
                    access: ReadCluster, permission: DescribeEndpoints on Cluster
                } {
                    request: control::requests::constant::DescribeEndpoints, answer: (),
                    handler: { |_, _, _| std::future::ready(Ok(())) },
                    rpc: [], http: true,
                }
                DescribeLimits { access: ReadCluster, permission: DescribeLimits on Cluster } {
                    request: control::requests::constant::DescribeLimits, answer: (),
                    handler: { |_, _, _| std::future::ready(Ok(())) },
                    rpc: [], http: true,
                }
                DescribeRoutes { access: ReadTables, permission: DescribeRoutes on Table } {
                    request: v1::DescribeRoutesRequest, answer: v1::DescribeRoutesResponse,
                    handler: { |node, request, cx|
                        control::membership::description::describe_routes(
                            &node.membership, &request.table_name, cx,
                        )
                    },
                    rpc: [describe_routes], http: false,
                }
                SetTableCopies { access: ChangeTables, permission: UpdateTable on Table } {
                    request: v1::SetTableCopiesRequest, answer: v1::SetTableCopiesResponse,
                    handler: { |node, request, cx|
                        node.tables.set_table_copies(request.clone(), cx)
                    },
                    rpc: [set_table_copies], http: false,
                }
                // A method of the service for other regions.
                ShareTable { access: ChangeTables, permission: Replicate on Table } {
                    request: v1::ShareTableRequest, answer: v1::ShareTableResponse,
                    handler: { |node, request, cx| regions::share_table(node, request, cx) },
                    rpc: [], http: false,
                }
                DescribeCluster { access: ReadCluster, permission: DescribeCluster on Cluster } {
                    request: v1::DescribeClusterRequest, answer: v1::DescribeClusterResponse,
                    handler: { |node, _, cx|
                        control::membership::description::describe_cluster(&node.membership, cx)
                            .map(Ok)
                    },
                    rpc: [describe_cluster], http: false,
                }
                ListRegions { access: ReadCluster, permission: ListRegions on Cluster } {
                    request: v1::ListRegionsRequest, answer: v1::ListRegionsResponse,
                    handler: { |node, _, cx| node.regions.list_regions(cx) },
                    rpc: [list_regions], http: false,
                }
                VerifyPartition { access: ReadCluster, permission: VerifyPartition on Cluster } {
                    request: v1::VerifyPartitionRequest, answer: v1::VerifyPartitionResponse,
                    handler: { |node, request, cx|
                        node.verify.verify_partition(GroupId(request.group), cx)
                    },
                    rpc: [verify_partition], http: false,
                }
                AddRegion { access: ChangeCluster, permission: AddRegion on Cluster } {
                    request: v1::AddRegionRequest, answer: v1::AddRegionResponse,
                    handler: { |node, request, cx| node.regions.add_region(request.clone(), cx) },
                    rpc: [add_region], http: false,
                }
                RemoveRegion { access: ChangeCluster, permission: RemoveRegion on Cluster } {
                    request: v1::RemoveRegionRequest, answer: v1::RemoveRegionResponse,
                    handler: { |node, request, cx|
                        node.regions.remove_region(request.clone(), cx)
                    },
                    rpc: [remove_region], http: false,
                }
                // A method of the service for other regions.
                Meet { access: ChangeCluster, permission: Replicate on Cluster } {
                    request: v1::MeetRequest, answer: v1::MeetResponse,
                    handler: { |node, request, cx|
                        node.regions.accept_region(request.clone(), cx)
                    },
                    rpc: [], http: false,
                }
                SetNodeState { access: ChangeCluster, permission: SetNodeState on Cluster } {
                    request: v1::SetNodeStateRequest, answer: v1::SetNodeStateResponse,
                    handler: { |node, request, cx|
                        control::membership::operations::set_node_state(
                            &node.membership, *request, cx,
                        )
                    },
                    rpc: [set_node_state], http: false,
                }
                RemoveLostNodes { access: ChangeCluster, permission: RemoveLostNodes on Cluster } {
                    request: v1::RemoveLostNodesRequest, answer: v1::RemoveLostNodesResponse,
                    handler: { |node, request, _|
                        recovery::lost_quorum::remove_lost_nodes(&node.membership, request.clone())
                    },
                    rpc: [remove_lost_nodes], http: false,
                }
                SetClusterCopies {
                    access: ChangeCluster, permission: SetClusterCopies on Cluster
                } {
                    request: v1::SetClusterCopiesRequest, answer: v1::SetClusterCopiesResponse,
                    handler: { |node, request, cx| node.tables.set_cluster_copies(*request, cx) },
                    rpc: [set_cluster_copies], http: false,
                }
                SetStrictZones { access: ChangeCluster, permission: ManagePlacement on Cluster } {
                    request: v1::SetStrictZonesRequest, answer: v1::SetStrictZonesResponse,
                    handler: { |node, request, cx| node.tables.set_strict_zones(*request, cx) },
                    rpc: [set_strict_zones], http: false,
                }
                SetThroughputEnforcement {
                    access: ChangeCluster, permission: SetThroughputEnforcement on Cluster
                } {
                    request: v1::SetThroughputEnforcementRequest, answer: v1::AdoptionResponse,
                    handler: { |node, request, cx|
                        node.access.set_throughput_enforcement(*request, cx)
                    },
                    rpc: [set_throughput_enforcement], http: false,
                }
                CreateKey { access: ChangeCluster, permission: ManageKeys on Cluster } {
                    request: v1::CreateKeyRequest, answer: v1::KeyResponse,
                    handler: { |node, request, cx| node.access.create_key(request.clone(), cx) },
                    rpc: [create_key], http: false,
                }
                ChangeKey { access: ChangeCluster, permission: ManageKeys on Cluster } {
                    request: v1::ChangeKeyRequest, answer: v1::KeyResponse,
                    handler: { |node, request, cx| node.access.change_key(request.clone(), cx) },
                    rpc: [change_key], http: false,
                }
                ListKeys { access: ReadCluster, permission: ManageKeys on Cluster } {
                    request: v1::ListKeysRequest, answer: v1::ListKeysResponse,
                    handler: { |node, _, cx| node.access.list_keys(cx) },
                    rpc: [list_keys], http: false,
                }
                RevokeCertificate {
                    access: ChangeCluster, permission: ManageCertificates on Cluster
                } {
                    request: v1::RevokeCertificateRequest, answer: v1::AdoptionResponse,
                    handler: { |node, request, cx|
                        node.access.revoke_certificate(request.clone(), &node.membership, cx)
                    },
                    rpc: [revoke_certificate], http: false,
                }
                RequireTls { access: ChangeCluster, permission: ManageCertificates on Cluster } {
                    request: v1::RequireTlsRequest, answer: v1::AdoptionResponse,
                    handler: { |node, _, cx| node.access.require_tls(cx) },
                    rpc: [require_tls], http: false,
                }
                TrackExports { access: WriteItems, permission: BatchWriteItem on Table } {
                    request: v1::TrackExportsRequest, answer: v1::TrackExportsResponse,
                    handler: { |node, request, cx|
                        node.imports.track_exports(request.clone(), cx)
                    },
                    rpc: [track_exports], http: false,
                }
                ReleaseFormat { access: ChangeCluster, permission: SetNodeState on Cluster } {
                    request: v1::ReleaseFormatRequest, answer: v1::ReleaseFormatResponse,
                    handler: { |node, _, cx|
                        control::membership::format::release_format(&node.membership, cx)
                    },
                    rpc: [release_format], http: false,
                }
            }
        }
    };
}
