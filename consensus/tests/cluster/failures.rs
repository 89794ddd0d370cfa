//! Crashes of nodes and faults of the network.

use stator_consensus::{Class, Config, Event, GroupId, Refusal, ReplicaId};

use crate::helpers::{GROUP, await_result, heal_and_check, put, put_and_wait};
use crate::history::OpResult;
use crate::toy::{Request, open};
use crate::world::{Conditions, MS, World};

#[test]
fn no_acknowledged_write_is_lost_when_the_leader_crashes() {
    let mut world = World::with_group(3, 7, Config::default());
    for value in 1..=20 {
        put_and_wait(&mut world, value);
    }
    world.crash(1);
    let leader = world.await_leader(GROUP);
    assert_ne!(leader, 1);
    let token = world.read(leader, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(20));
    put_and_wait(&mut world, 21);
    heal_and_check(&mut world);
}

#[test]
fn no_acknowledged_write_is_lost_when_all_nodes_lose_power() {
    for seed in 0..10 {
        let mut world = World::with_group(3, 100 + seed, Config::default());
        for value in 1..=20 {
            put_and_wait(&mut world, value);
        }
        put(&mut world, 1, 21);
        world.run(seed * MS / 5);
        world.ids().into_iter().for_each(|id| world.crash(id));
        world.ids().into_iter().for_each(|id| world.boot(id));
        let leader = world.await_leader(GROUP);
        let token = world.read(leader, GROUP, 1);
        world.run_until("an answer", |world| world.history.result(token).is_some());
        heal_and_check(&mut world);
    }
}

#[test]
fn lost_duplicated_and_reordered_messages_change_nothing() {
    let mut world = World::with_group(3, 8, Config::default());
    world.conditions =
        Conditions { lost: 20, duplicated: 5, delay: (MS / 5, 40 * MS), ..Conditions::default() };
    for value in 1..=40 {
        world.await_leader(GROUP);
        let leader = world.leader(GROUP).expect("a leader");
        let token = put(&mut world, leader, value);
        world.run_until("an answer", |world| world.history.result(token).is_some());
        let token = world.read(leader, GROUP, 1);
        world.run_until("an answer", |world| world.history.result(token).is_some());
    }
    world.conditions = Conditions::default();
    heal_and_check(&mut world);
    assert_eq!(world.counts.refused, 0, "no correct replica's message is refused");
}

#[test]
fn a_dropped_message_affects_only_its_group() {
    let mut world = World::new(3, 18, Config::default());
    let groups = [GROUP, GroupId(2)];
    for group in groups {
        world.create(group, &[1, 2, 3]);
        assert_eq!(world.await_leader(group), 1);
        let token = world.submit(1, group, Request::Put { key: 1, value: 1 });
        await_result(&mut world, token, &OpResult::Done);
    }
    world.run(200 * MS);
    // Slow down the network, so that the leader proposes all writes below before any
    // acknowledgement arrives.
    world.conditions = Conditions { delay: (20 * MS, 21 * MS), ..Conditions::default() };
    world.records_messages = true;
    world.send_event(1, Event::Dropped { group: GROUP, to: ReplicaId(103) });
    for value in 2..=5 {
        for group in groups {
            world.submit(1, group, Request::Put { key: 1, value });
        }
        world.run(MS);
    }
    world.run(30 * MS);
    let sent = groups.map(|group| {
        let is_append_to_node_3 = |(to, message): &&(u64, stator_consensus::PeerMessage)| {
            (*to, message.group, message.class) == (3, group, Class::Entries)
        };
        world.recorded_messages.iter().filter(is_append_to_node_3).count()
    });
    assert_eq!(sent, [1, 4], "only the group with the dropped message probes the follower");
    heal_and_check(&mut world);
}

#[test]
fn a_write_in_flight_is_uncertain_when_the_leadership_ends() {
    let mut world = World::with_group(3, 9, Config::default());
    put_and_wait(&mut world, 1);
    world.isolate(1);
    let token = put(&mut world, 1, 2);
    await_result(&mut world, token, &OpResult::Refused(Refusal::Uncertain));
    put_and_wait(&mut world, 3);
    heal_and_check(&mut world);
    assert_eq!(open(&world.nodes[&1].engines[&GROUP]).data.registers[&1], 3);
}
