//! Tests of `routing::forward` that need a whole node.

use std::time::Duration;

use stator_consensus::NodeId;
use stator_model::{Error, ErrorKind};
use stator_proto::peer::v1 as wire;
use stator_server_data::routing::Attempt;

#[tokio::test]
async fn a_get_that_times_out_on_another_node_is_tried_again() {
    let node = crate::Node::embedded(Default::default(), true).await.expect("a node in memory");
    let (patience, parts) = (Duration::from_secs(60), &node.inner);
    node.wait_ready(patience).await.expect("ready");
    let create = crate::testing::new_table("songs").into();
    node.call(&create, "test".into(), Some(patience)).await.expect("created");
    let cx = parts.service.background_context(patience);
    let table = parts.service.records.table("songs", &cx).await.expect("a table");
    let read = |operation| {
        let late = Error::new(ErrorKind::DeadlineExceeded, "late");
        let result =
            wire::forward_response::Result::Error(stator_proto::error::to_detail(&late, None));
        let response = wire::ForwardResponse { result: Some(result), ..Default::default() };
        parts.router.read_response(NodeId(2), &table.partitions()[0], operation, response, &cx)
    };
    assert!(matches!(read(wire::Operation::GetItem), Attempt::NoAnswer(NodeId(2))));
    assert!(matches!(read(wire::Operation::PutItem), Attempt::Done(Err(_))));
    node.shutdown().await;
}
