//! Groups whose replicas are far apart (R81).

use stator_consensus::{Config, Event};

use crate::helpers::{GROUP, await_result, heal_and_check, put, put_and_wait};
use crate::history::OpResult;
use crate::world::{MS, SECOND, World};

const ROUND_TRIPS: [u64; 2] = [80 * MS, 250 * MS];

/// Three nodes whose messages arrive in order. Node 1 leads, and has timed its followers.
fn stretched(round_trip: u64, config: Config) -> World {
    let mut world = World::with_group(3, 81, config);
    world.conditions.delay = (round_trip / 2, round_trip / 2 + 1);
    (world.conditions.sync, world.conditions.apply) = ((1, MS / 20), (1, MS / 20));
    put_and_wait(&mut world, 1);
    world.run(2 * SECOND);
    assert_eq!(world.leader(GROUP), Some(1));
    world
}

fn term(world: &World, node: u64) -> u64 {
    world.status(node, GROUP).expect("it runs").term
}

fn has_lease(world: &World) -> bool {
    let node = &world.nodes[&1];
    node.views[&GROUP].begin(node.clock(world.now)).is_some()
}

#[test]
fn a_quorum_confirms_reads() {
    let mut world = stretched(250 * MS, Config { leases: false, ..Config::default() });
    let token = world.read(1, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(1));
}

#[test]
fn a_group_keeps_its_lease_while_it_is_read_and_then_sleeps() {
    for round_trip in ROUND_TRIPS {
        let mut world = stretched(round_trip, Config::default());
        for step in 0..1600_u32 {
            if step.is_multiple_of(50) {
                world.read(1, GROUP, 1);
            }
            assert!(has_lease(&world), "step {step} at {round_trip} ns");
            world.run(5 * MS);
        }
        world.run(6 * SECOND);
        let messages = world.counts.messages;
        world.run(4 * SECOND);
        assert_eq!(world.counts.messages, messages, "at {round_trip} ns");
    }
}

#[test]
fn a_burst_of_entries_takes_one_round_trip() {
    for round_trip in ROUND_TRIPS {
        let mut world = stretched(round_trip, Config::default());
        for value in 2..200 {
            put(&mut world, 1, value);
            world.run(MS / 10);
        }
        world.run(round_trip + 30 * MS);
        assert_eq!(world.history.unanswered(), [], "at {round_trip} ns");
    }
}

#[test]
fn crossing_pre_votes_do_not_split_the_vote() {
    let mut world = stretched(250 * MS, Config::default());
    let (before, crashed) = (term(&world, 2), world.now);
    world.crash(1);
    assert_eq!(world.await_leader(GROUP), 2);
    assert_eq!(term(&world, 2), before + 1);
    assert!(world.now - crashed < 2 * SECOND);
    heal_and_check(&mut world);
}

#[test]
fn writes_resume_after_a_sleeping_leader_is_cut_off() {
    for round_trip in ROUND_TRIPS {
        let mut world = stretched(round_trip, Config::default());
        world.run(3 * SECOND);
        let cut = world.now;
        world.isolate(1);
        put_and_wait(&mut world, 2);
        assert!(world.now - cut < 2 * SECOND + 5 * round_trip, "at {round_trip} ns");
    }
}

#[test]
fn a_transfer_succeeds_under_load() {
    let mut world = stretched(250 * MS, Config::default());
    let before = term(&world, 1);
    for value in 2..800 {
        put(&mut world, 1, value);
        // A leader ignores the order just after it has checked its quorum.
        if [200, 210].contains(&value) {
            world.send_event(1, Event::HandOver { group: GROUP, to: None });
        }
        world.run(2 * MS);
    }
    let leader = world.leader(GROUP).expect("a leader");
    assert_ne!(leader, 1);
    assert_eq!((term(&world, leader), world.counts.uncertain), (before + 1, 0));
}
