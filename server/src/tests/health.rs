//! Tests of `health` that need a whole node.

use std::time::Duration;

use stator_server_control::membership::description::describe_cluster;
use stator_server_data::advice::{Level, findings};
use stator_server_data::config::NodeConfig;

use crate::node::Node;

#[tokio::test]
async fn a_single_node_with_a_damaged_engine_is_ready_and_raises_an_alarm() {
    let patience = Duration::from_secs(60);
    let node = Node::embedded(NodeConfig::default(), true).await.expect("a node in memory");
    node.wait_ready(patience).await.expect("ready");
    node.inner.resources.disk_space.note_engine_damaged("a damaged file".to_owned());
    assert_eq!(node.unready(), Vec::<String>::new());
    let cx = node.inner.service.background_context(patience);
    let all = findings(&describe_cluster(&node.inner.membership, &cx).await, 0);
    let mut alarms = all.iter().filter(|it| it.level == Level::Alarm);
    assert!(alarms.any(|it| it.text.contains("its data is damaged")), "{all:?}");
}
