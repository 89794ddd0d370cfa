//! Busy hosts, whose followers apply their entries in batches.

use std::time::Duration;

use stator_consensus::{Config, Event, ReplicaId};

use crate::helpers::{GROUP, heal_and_check, put_and_wait};
use crate::world::{MS, World};

/// A cluster that has been busy for several ticks, and whose node 2 has just put off committed
/// entries.
fn deferring() -> World {
    let config = Config {
        busy_entries: 1,
        follower_apply_every: Duration::from_millis(40),
        ..Config::default()
    };
    let mut world = World::with_group(3, 31, config);
    for value in 1..10_000 {
        put_and_wait(&mut world, value);
        let follower = world.status(2, GROUP).expect("it runs");
        if follower.committed >= follower.applied + 4 {
            return world;
        }
    }
    panic!("the follower applies each entry at once");
}

#[test]
fn entries_that_were_put_off_are_applied_without_further_writes() {
    let mut world = deferring();
    let committed = world.status(2, GROUP).expect("it runs").committed;
    // Without messages, only a tick can apply them.
    world.filter = Some(|_, _| true);
    world.run(110 * MS);
    assert!(world.status(2, GROUP).expect("it runs").applied >= committed);
    world.filter = None;
    heal_and_check(&mut world);
}

#[test]
fn a_follower_that_has_put_off_entries_accepts_the_leadership() {
    let mut world = deferring();
    world.send_event(1, Event::HandOver { group: GROUP, to: Some(ReplicaId(102)) });
    world.run(50 * MS);
    assert_eq!(world.leader(GROUP), Some(2));
    put_and_wait(&mut world, 0);
    heal_and_check(&mut world);
}

#[test]
fn under_a_steady_load_commits_travel_with_the_next_entry_or_tick() {
    let mut world = World::with_group(3, 31, Config::default());
    let mut messages_of = |writes: std::ops::Range<u64>| {
        let before = world.counts.messages;
        for value in writes {
            let begun = world.now;
            put_and_wait(&mut world, value);
            world.run((begun + 7 * MS).saturating_sub(world.now));
        }
        world.counts.messages - before
    };
    messages_of(1..100);
    // An entry needs four messages, and a broadcast of its commit four more.
    let messages = messages_of(100..200);
    assert!(messages < 550, "{messages}");
    world.run(55 * MS);
    let committed = [1, 2, 3].map(|node| world.status(node, GROUP).expect("it runs").committed);
    assert_eq!(committed, [committed[0]; 3]);
}
