//! The operation and the table of each gRPC request that has no typed form.

use std::time::Duration;

use stator_model::api::OperationKind;
use stator_proto::v1;

use super::OtherRequest;
use crate::verify::VERIFY_TIME_MAX;

macro_rules! other_requests {
    ($($message:ident: $kind:ident, |$it:pat_param| $table:expr;)*) => { $(
        impl OtherRequest for v1::$message {
            const KIND: OperationKind = OperationKind::$kind;

            fn table_name(&self) -> Option<&str> {
                let $it = self;
                $table
            }
        }
    )* };
}

other_requests! {
    DescribeRoutesRequest: DescribeRoutes, |it| Some(&it.table_name);
    SetTableCopiesRequest: SetTableCopies, |it| Some(&it.table_name);
    ShareTableRequest: ShareTable, |it| Some(&it.table_name);
    DescribeClusterRequest: DescribeCluster, |_| None;
    ListRegionsRequest: ListRegions, |_| None;
    AddRegionRequest: AddRegion, |_| None;
    RemoveRegionRequest: RemoveRegion, |_| None;
    MeetRequest: Meet, |_| None;
    SetNodeStateRequest: SetNodeState, |_| None;
    RemoveLostNodesRequest: RemoveLostNodes, |_| None;
    SetClusterCopiesRequest: SetClusterCopies, |_| None;
}

impl OtherRequest for v1::VerifyPartitionRequest {
    const KIND: OperationKind = OperationKind::VerifyPartition;
    const TIME_MAX: Option<Duration> = Some(VERIFY_TIME_MAX);

    fn table_name(&self) -> Option<&str> {
        None
    }
}
