//! The split entry, and the first election of a child.

use std::time::Duration;

use stator_consensus::{
    Change, Config, Configuration, Event, GroupSpec, Member, NodeId, Recovered, ReplicaId,
};

use crate::helpers::{GROUP, await_result, heal_and_check, put, put_and_wait};
use crate::history::OpResult;
use crate::toy::{Request, SPLIT_KEY};
use crate::world::{MS, World};

const SPLIT: Request = Request::Put { key: SPLIT_KEY, value: 1 << 40 };

fn start_child(world: &mut World, node: u64) {
    let members = [1, 2, 3].map(|id| Member { replica: ReplicaId(id), node: NodeId(id) });
    let configuration = Configuration { index: 40, ..Configuration::founding(members) };
    let spec = GroupSpec { group: GROUP, replica: ReplicaId(node), members: members.into() };
    world.node(node).create_at(&spec, Recovered::starting_at(7, configuration.into()));
    world.send_event(node, Event::Tick);
}

#[test]
fn a_late_follower_costs_no_election_timeout() {
    let mut world = World::new(3, 1, Config::default());
    start_child(&mut world, 1);
    world.run(200 * MS);
    assert!(world.status(2, GROUP).is_none(), "messages create no replica");
    start_child(&mut world, 2);
    world.run(50 * MS);
    assert_eq!(world.leader(GROUP), Some(1));
    put_and_wait(&mut world, 1);
    start_child(&mut world, 3);
    heal_and_check(&mut world);
}

#[test]
fn an_early_vote_request_counts_only_from_the_node_of_its_replica() {
    for (from, leader) in [(1, Some(1)), (3, None)] {
        let mut world = World::new(3, 2, Config::default());
        world.records_messages = true;
        start_child(&mut world, 1);
        world.run(50 * MS);
        let (to, message) = world.recorded_messages[0].clone();
        world.crash(to);
        world.boot(to);
        world.send_event(to, Event::EarlyMessage { from: NodeId(from), message });
        start_child(&mut world, to);
        world.run(50 * MS);
        assert_eq!(world.leader(GROUP), leader);
    }
}

#[test]
fn busy_followers_apply_a_split_at_once() {
    let follower_apply_every = Duration::from_millis(50);
    let config = Config { busy_entries: 1, follower_apply_every, ..Config::default() };
    for seed in 0..10 {
        let mut world = World::with_group(3, seed, config);
        (1..60 + seed).for_each(|value| put_and_wait(&mut world, value));
        let token = world.submit(1, GROUP, SPLIT);
        await_result(&mut world, token, &OpResult::Done);
        world.run(15 * MS);
        let applied = [1, 2, 3].map(|node| world.status(node, GROUP).expect("it runs").applied);
        assert_eq!(applied, [applied[0]; 3], "seed {seed}");
    }
}

#[test]
fn nothing_follows_a_split_until_it_is_applied() {
    let mut world = World::new(4, 3, Config::default());
    world.create(GROUP, &[1, 2, 3]);
    put_and_wait(&mut world, 1);
    let committed = |world: &World| world.status(1, GROUP).expect("it runs").committed;
    let before = committed(&world);
    world.conditions.apply = (200 * MS, 201 * MS);
    world.submit(1, GROUP, SPLIT);
    let token = put(&mut world, 1, 2);
    world.run(50 * MS);
    let change = Change::SetLearners(vec![NodeId(4)]);
    world.send_event(1, Event::ChangeMembers { group: GROUP, expected: 0, change });
    world.run(50 * MS);
    assert_eq!(committed(&world), before + 1);
    await_result(&mut world, token, &OpResult::Done);
    assert_eq!(committed(&world), before + 2, "the write has its own entry");
}
