//! Hosts with many groups that are awake, whose leaders leave out heartbeats and lease renewals.

use stator_consensus::{Class, Config, GroupId};

use crate::helpers::{GROUP, await_lease, await_result, heal_and_check, put, put_and_wait};
use crate::history::OpResult;
use crate::world::{MS, SECOND, World};

/// Three nodes with 150 groups that never sleep. Node 1 leads all of them.
fn crowded() -> World {
    let mut world = World::new(3, 41, Config { sleep_ticks: 0, ..Config::default() });
    for group in 1..=150 {
        world.create(GroupId(group), &[1, 2, 3]);
    }
    put_and_wait(&mut world, 0);
    world.run(SECOND);
    world
}

/// Writes every 100 ms for two seconds. Returns how many heartbeats of the group node 2 has
/// received.
fn heartbeats_during_writes(world: &mut World) -> usize {
    world.records_messages = true;
    for value in 1..=20 {
        put(world, 1, value);
        world.run(100 * MS);
    }
    let messages = std::mem::take(&mut world.recorded_messages).into_iter();
    messages.filter(|(to, it)| (*to, it.group, it.class) == (2, GROUP, Class::Control)).count()
}

#[test]
fn entries_replace_heartbeats_unless_a_follower_lacks_some() {
    let mut world = crowded();
    let term = world.status(1, GROUP).expect("it runs").term;
    let heartbeats = heartbeats_during_writes(&mut world);
    assert!(heartbeats <= 3, "{heartbeats}");
    world.filter = Some(|message, to| to == 3 && message.class == Class::Entries);
    let heartbeats = heartbeats_during_writes(&mut world);
    assert!(heartbeats >= 12, "{heartbeats}");
    world.filter = None;
    heal_and_check(&mut world);
    assert_eq!(world.status(1, GROUP).expect("it runs").term, term, "nobody campaigned");
}

#[test]
fn only_a_group_that_is_read_renews_its_lease() {
    let mut world = crowded();
    let leases = world.counts.leases;
    world.run(SECOND);
    assert_eq!(world.counts.leases, leases);
    for _ in 0..3 {
        let token = world.read(1, GROUP, 1);
        await_result(&mut world, token, &OpResult::Value(0));
        await_lease(&mut world, 1);
        world.run(SECOND);
    }
    assert_eq!((world.counts.index_reads, world.counts.lease_reads), (1, 2));
    world.run(8 * SECOND);
    let leases = world.counts.leases;
    world.run(SECOND);
    assert_eq!(world.counts.leases, leases, "the renewals end after the reads");
    heal_and_check(&mut world);
}

#[test]
fn a_crashed_leader_is_replaced() {
    let mut world = crowded();
    heartbeats_during_writes(&mut world);
    world.crash(1);
    world.run(SECOND);
    assert_eq!(world.leader(GROUP), Some(2));
    put_and_wait(&mut world, 21);
    heal_and_check(&mut world);
}
