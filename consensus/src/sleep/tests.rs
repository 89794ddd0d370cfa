use super::*;

#[test]
fn a_silent_node_is_reported_once() {
    let mut peers = Peers::default();
    peers.set_group(GroupId(1), vec![NodeId(2)], 0);
    assert!(peers.take_silent(15, 16).is_empty());
    assert_eq!(peers.take_silent(16, 16), [NodeId(2)]);
    assert!(peers.take_silent(40, 16).is_empty());
    peers.record_contact(NodeId(2), 41);
    assert_eq!(peers.take_silent(57, 16), [NodeId(2)]);
}

#[test]
fn sleep_messages_can_be_decoded() {
    let message = SleepMessage { term: 7, index: 99 };
    assert_eq!(SleepMessage::decode(&message.encode()), Some(message));
    assert_eq!(SleepMessage::decode(b"short"), None);
}

#[test]
fn a_node_is_removed_with_its_last_group() {
    let mut peers = Peers::default();
    peers.set_group(GroupId(1), vec![NodeId(2)], 0);
    peers.set_group(GroupId(2), vec![NodeId(2), NodeId(3)], 0);
    peers.set_group(GroupId(1), Vec::new(), 0);
    peers.set_group(GroupId(2), vec![NodeId(2)], 0);
    assert_eq!(peers.nodes().collect::<Vec<_>>(), [NodeId(2)]);
    peers.set_group(GroupId(2), Vec::new(), 0);
    assert_eq!(peers.nodes().count(), 0);
}
