//! When a leader enters a joint configuration (R28, R32), and what a replica may assume about its
//! group's voters (R2, R26).

use std::sync::Arc;

use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};
use stator_consensus::group::FIRST_MARK;
use stator_consensus::{
    Change, Class, Config, Configuration, Event, NodeId, PeerMessage, ReplicaId,
};

use crate::helpers::{GROUP, put, put_and_wait};
use crate::history::OpResult;
use crate::hostile::{inject, message, settled, term};
use crate::toy::Engine;
use crate::world::{MS, SECOND, World};

fn configuration(world: &World, node: u64) -> Arc<Configuration> {
    world.nodes[&node].views[&GROUP].configuration().expect("it has started")
}

/// Asks the leader, node 1, for a change. Returns whether its configuration changes.
fn change(world: &mut World, kind: fn(Vec<NodeId>) -> Change, nodes: &[u64]) -> bool {
    assert_eq!(world.leader(GROUP), Some(1));
    let expected = configuration(world, 1).index;
    let change = kind(nodes.iter().copied().map(NodeId).collect());
    world.send_event(1, Event::ChangeMembers { group: GROUP, expected, change });
    world.run(100 * MS);
    configuration(world, 1).index > expected
}

/// Repeats a request for these voters as the controller does, until the group has them.
fn set_voters(world: &mut World, nodes: &[u64]) {
    assert!((0..50).any(|_| change(world, Change::SetVoters, nodes)), "the leader refuses");
    await_voters(world, nodes);
}

fn await_voters(world: &mut World, nodes: &[u64]) {
    world.run_until("the new voters", |world| {
        configuration(world, nodes[0]).voters().map(|it| it.node.0).eq(nodes.iter().copied())
    });
}

#[test]
fn a_leader_waits_until_a_quorum_of_the_new_voters_answers() {
    let mut world = settled(1);
    world.crash(3);
    world.run(3 * SECOND);
    assert!(!change(&mut world, Change::SetVoters, &[1, 3]));
    put_and_wait(&mut world, 2);
    world.boot(3);
    set_voters(&mut world, &[1, 3]);
    put_and_wait(&mut world, 3);
    world.check();
}

/// Node 3 answers and has the whole log, so only its request for a snapshot shows that it has no
/// data.
#[test]
fn a_leader_waits_until_a_quorum_of_the_new_voters_has_its_data() {
    let config = Config { sleep_ticks: 0, snapshot_ticks: 20, ..Config::default() };
    let mut world = World::with_group(3, 1, config);
    put_and_wait(&mut world, 1);
    world.run(SECOND);
    world.ignores_snapshot_requests = true;
    world.send_event(3, Event::SnapshotLost { group: GROUP });
    for _ in 0..10 {
        world.run(100 * MS);
        assert!(!change(&mut world, Change::SetVoters, &[1, 3]));
    }
    world.ignores_snapshot_requests = false;
    set_voters(&mut world, &[1, 3]);
    assert_eq!(world.counts.snapshots, 1);
    world.check();
}

/// Nodes 1 and 2 would be a quorum of the new voters, but the group would survive no further loss.
#[test]
fn a_learner_that_has_not_caught_up_gets_no_vote() {
    let mut world = World::new(4, 1, Config { sleep_ticks: 0, ..Config::default() });
    world.create(GROUP, &[1, 2, 3]);
    put_and_wait(&mut world, 1);
    assert!(change(&mut world, Change::SetLearners, &[4]));
    assert!(!change(&mut world, Change::SetVoters, &[1, 2, 4]));
    put_and_wait(&mut world, 2);
}

/// No leader can rule this out, because the new voter may also fail a moment later. If it never
/// returns, only a command helps (R33).
#[test]
fn a_joint_configuration_waits_for_a_new_voter_that_has_just_failed() {
    let mut world = settled(1);
    world.crash(3);
    assert!(change(&mut world, Change::SetVoters, &[3]));
    let write = put(&mut world, 1, 2);
    world.run(10 * SECOND);
    assert_ne!(world.history.result(write), Some(&OpResult::Done));
    assert!(configuration(&world, 1).is_joint() && world.leader(GROUP).is_none());
    world.boot(3);
    world.run(MS);
    await_voters(&mut world, &[3]);
    put_and_wait(&mut world, 3);
    world.check();
}

/// The lost snapshot may have contained other voters, and one of them may hold a lease that rests
/// on this replica's promise.
#[test]
fn a_replica_that_lost_its_snapshot_keeps_its_promise_although_it_knows_no_other_voter() {
    let mut world = World::new(2, 1, Config { truncate_entries: 8, ..Config::default() });
    world.create(GROUP, &[1]);
    (1..=30).for_each(|value| put_and_wait(&mut world, value));
    world.run(SECOND);
    let (term, last) = (term(&world), world.status(1, GROUP).expect("it runs").last_index);
    world.crash(1);
    world.node(1).engines.insert(GROUP, Engine::starting_from(FIRST_MARK));
    world.boot(1);

    let from = ReplicaId::added(FIRST_MARK.0 + 5, NodeId(2)).expect("a valid id");
    let request = message(MessageType::MsgRequestVote, term + 1);
    let request = Message { from: from.0, to: 101, index: last, log_term: term, ..request };
    let payload = request.write_to_bytes().expect("the message can be encoded").into();
    let request =
        PeerMessage { group: GROUP, from, to: ReplicaId(101), class: Class::Control, payload };
    let vote = |world: &mut World| {
        inject(world, 1, request.clone());
        world.run(50 * MS);
        world.nodes[&1].disk.recover(GROUP).expect("it has a log").vote
    };
    assert_ne!(vote(&mut world), from.0, "it votes right after its start");
    world.run(2 * SECOND);
    assert_eq!(vote(&mut world), from.0);
}
