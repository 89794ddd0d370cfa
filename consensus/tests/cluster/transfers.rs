//! Leadership transfers.

use stator_consensus::{Class, Config, Event, GroupId, Refusal};

use crate::helpers::{GROUP, await_lease, await_result, heal_and_check, put, put_and_wait};
use crate::history::OpResult;
use crate::world::{MS, SECOND, World};

#[test]
fn a_transferring_leader_names_the_target() {
    let mut world = World::with_group(3, 12, Config::default());
    put_and_wait(&mut world, 1);
    await_lease(&mut world, 1);
    world.send_event(1, Event::HandOver { group: GROUP, to: None });
    let refused = put(&mut world, 1, 2);
    world.run(MS);
    assert!(matches!(
        world.history.result(refused),
        Some(OpResult::Refused(Refusal::NotLeader(Some(_))))
    ));
    world.run(50 * MS);
    let leader = world.leader(GROUP).expect("the target leads at once");
    assert_ne!(leader, 1);
    put_and_wait(&mut world, 3);
    heal_and_check(&mut world);
}

#[test]
fn the_transfer_target_is_the_replica_with_the_longest_log() {
    let mut world = World::with_group(3, 16, Config::default());
    put_and_wait(&mut world, 1);
    await_lease(&mut world, 1);
    // Node 3 gets heartbeats, but no entries.
    world.filter = Some(|message, to| message.class == Class::Entries && to == 3);
    for value in 2..=9 {
        put_and_wait(&mut world, value);
    }
    world.send_event(1, Event::HandOver { group: GROUP, to: None });
    world.run_until("a new leader", |world| world.leader(GROUP).is_some_and(|leader| leader != 1));
    assert_eq!((world.leader(GROUP), world.counts.transfers), (Some(2), 1));
    world.filter = None;
    put_and_wait(&mut world, 10);
    heal_and_check(&mut world);
}

#[test]
fn after_a_failed_transfer_another_target_is_tried() {
    let mut world = World::with_group(3, 17, Config::default());
    put_and_wait(&mut world, 1);
    await_lease(&mut world, 1);
    world.filter = Some(|message, to| is_timeout_now(message) && to == 3);
    world.send_event(1, Event::Retire);
    world.run_until("a new leader", |world| world.leader(GROUP).is_some_and(|leader| leader != 1));
    assert_eq!((world.leader(GROUP), world.counts.transfers), (Some(2), 2));
    world.filter = None;
    put_and_wait(&mut world, 2);
    heal_and_check(&mut world);
}

#[test]
fn a_leader_has_no_lease_after_a_failed_transfer() {
    let mut world = World::with_group(3, 13, Config::default());
    put_and_wait(&mut world, 1);
    await_lease(&mut world, 1);
    let drops_timeout_now =
        |message: &stator_consensus::PeerMessage, _: u64| is_timeout_now(message);
    world.filter = Some(drops_timeout_now);
    world.send_event(1, Event::HandOver { group: GROUP, to: None });
    world.run(2 * SECOND);
    assert_eq!((world.leader(GROUP), world.counts.transfers), (Some(1), 1));
    put_and_wait(&mut world, 2);
    let clock = world.nodes[&1].clock(world.now);
    assert!(world.nodes[&1].views[&GROUP].begin(clock).is_none(), "no lease in this term (R3)");
    let token = world.read(1, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(2));
    heal_and_check(&mut world);
}

#[test]
fn a_leader_that_cannot_apply_its_entries_transfers_its_leadership() {
    let mut world = World::with_group(3, 15, Config::default());
    put_and_wait(&mut world, 1);
    await_lease(&mut world, 1);
    world.run(200 * MS);
    // Block the leader's applier, so that the next write is committed but not applied there.
    world.node(1).applier_busy = true;
    let stuck = put(&mut world, 1, 2);
    world.run(SECOND);
    assert_eq!(world.history.result(stuck), None);
    world.send_event(1, Event::HandOver { group: GROUP, to: None });
    world.run(200 * MS);
    assert_eq!(world.counts.transfers, 0, "the transfer waits for the entry in flight");
    await_result(&mut world, stuck, &OpResult::Refused(Refusal::Uncertain));
    world.run(200 * MS);
    let target = world.leader(GROUP).expect("the target leads");
    assert_ne!(target, 1);
    let token = world.read(target, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(2));
    world.node(1).applier_busy = false;
    put_and_wait(&mut world, 3);
    heal_and_check(&mut world);
}

fn is_timeout_now(message: &stator_consensus::PeerMessage) -> bool {
    use protobuf::Message as _;
    let mut raft_message = raft::eraftpb::Message::default();
    raft_message.merge_from_bytes(&message.payload).is_ok()
        && raft_message.get_msg_type() == raft::eraftpb::MessageType::MsgTimeoutNow
}

#[test]
fn a_retiring_node_transfers_all_its_leaderships() {
    let mut world = World::new(3, 14, Config::default());
    for group in 1..=6 {
        world.create(GroupId(group), &[1, 2, 3]);
    }
    world.create(GroupId(7), &[1]);
    world.run(SECOND);
    assert_eq!(world.nodes[&1].host.as_ref().expect("the node is up").leads(), 6);
    world.send_event(1, Event::Retire);
    world.run_until("no leader on node 1", |world| {
        world.nodes[&1].host.as_ref().expect("the node is up").leads() == 0
    });
    world.run(3 * SECOND);
    assert_eq!(
        world.nodes[&1].host.as_ref().expect("the node is up").leads(),
        0,
        "the node does not lead again"
    );
    world.check();
}
