//! The operation and the table of each gRPC request that has no typed form.

use std::time::Duration;

use stator_model::api::OperationKind;
use stator_proto::v1;

use super::OtherRequest;
use crate::verify::VERIFY_TIME_MAX;

macro_rules! other_requests {
    ($($message:ident: $kind:ident $(of $table:ident)?,)*) => { $(
        impl OtherRequest for v1::$message {
            const KIND: OperationKind = OperationKind::$kind;
            $(fn table_name(&self) -> Option<&str> {
                Some(&self.$table)
            })?
        }
    )* };
}

other_requests! {
    DescribeRoutesRequest: DescribeRoutes of table_name,
    SetTableCopiesRequest: SetTableCopies of table_name,
    ShareTableRequest: ShareTable of table_name,
    DescribeClusterRequest: DescribeCluster,
    ListRegionsRequest: ListRegions,
    AddRegionRequest: AddRegion,
    RemoveRegionRequest: RemoveRegion,
    MeetRequest: Meet,
    SetNodeStateRequest: SetNodeState,
    RemoveLostNodesRequest: RemoveLostNodes,
    SetClusterCopiesRequest: SetClusterCopies,
}

impl OtherRequest for v1::VerifyPartitionRequest {
    const KIND: OperationKind = OperationKind::VerifyPartition;
    const TIME_MAX: Option<Duration> = Some(VERIFY_TIME_MAX);
}
