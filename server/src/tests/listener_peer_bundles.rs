//! Tests of `listener::peer::bundles` that need a whole node.

use std::sync::Arc;
use std::time::Duration;

use stator_consensus::NodeId;
use stator_model::Item;
use stator_model::api::{BatchGetItem, KeysAndAttributes};
use stator_proto::operation::encode_request;
use stator_proto::peer::v1::forward_response::Result as Answered;
use stator_proto::peer::v1::{
    ForwardRequest, ForwardResponse, NotHere, Operation, PartitionTarget,
};
use stator_server_data::routing::bundles::{decode_parts, encode_parts};
use stator_server_entry::Entry;
use stator_server_protocols::listener::peer::PeerService;

use crate::node::Node;
use crate::testing::{new_table, replace_host, usable_table};

const LONG: Duration = Duration::from_secs(60);

/// Creates a table, and returns a forwarded read of it.
async fn read_of_new_table(node: &Node, name: &str, consistent_read: bool) -> ForwardRequest {
    node.call(&new_table(name).into(), "test".into(), Some(LONG)).await.expect("created");
    usable_table(node, name).await;
    let keys = vec![Item::from([("id".to_owned(), "a".into())])];
    let wanted = KeysAndAttributes { keys, consistent_read, ..Default::default() };
    let batch = BatchGetItem { request_items: [(name.to_owned(), wanted)].into() };
    node.call(&batch.clone().into(), "test".into(), Some(LONG)).await.expect("served");
    let replicas = node.inner.resources.replicas.all();
    let spec = &replicas.iter().find(|it| it.spec.table_name == name).expect("a replica").spec;
    let (operation, request) = encode_request(batch.into()).expect("encoded");
    ForwardRequest {
        operation: operation.into(),
        request,
        deadline_ms: 60_000,
        target: Some(PartitionTarget { group: spec.group.0, generation: spec.generation }),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_stalled_read_does_not_hold_back_its_bundle() {
    let node = Node::embedded(Default::default(), true).await.expect("a node in memory");
    node.wait_ready(LONG).await.expect("ready");
    let stalled = read_of_new_table(&node, "stalled", true).await;
    let healthy = read_of_new_table(&node, "healthy", false).await;
    let group = stator_consensus::GroupId(stalled.target.expect("a target").group);
    let _host = replace_host(&node, group, Arc::default());
    let service = PeerService::new(node.inner.clone(), Entry::new(node.inner.clone()));
    let again = NotHere { leader_node_id: Some(node.inner.id().0), stale_route: false };
    let (again, request) = (Some(Answered::NotHere(again)), encode_parts(&[stalled, healthy]));
    // On a busy machine, the healthy read may need more time.
    for deadline_ms in [100, 2_000, 40_000] {
        let (operation, request) = (Operation::ReadBundle.into(), request.clone());
        let bundle = ForwardRequest { operation, request, deadline_ms, ..Default::default() };
        let result = service.answer_bundle(NodeId(2), &bundle).await.result;
        let Some(Answered::Answer(bytes)) = result else { panic!("the bundle was refused") };
        let parts: Vec<ForwardResponse> = decode_parts(bytes).expect("responses");
        assert_eq!(parts[0].result, again);
        if matches!(parts[1].result, Some(Answered::Answer(_))) {
            return;
        }
    }
    panic!("the healthy partition was not read");
}
