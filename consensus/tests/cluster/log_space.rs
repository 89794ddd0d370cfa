//! Truncation of full logs, also of entries that a follower may still need.

use stator_consensus::{Config, Event};

use crate::helpers::{GROUP, heal_and_check, put_and_wait};
use crate::toy::Engine;
use crate::world::{MS, SECOND, World};

fn small() -> Config {
    Config { truncate_entries: 8, cache_bytes_max: 64, ..Config::default() }
}

fn first_index(world: &World, id: u64) -> u64 {
    world.status(id, GROUP).expect("the replica exists").first_index
}

/// Asks a node to free its log up to the last entry.
fn request_truncation(world: &mut World, id: u64) {
    let last = world.status(id, GROUP).expect("the replica exists").last_index;
    world.send_event(id, Event::Pressure { group: GROUP, index: last });
    world.run(100 * MS);
}

/// A replica that waits for a snapshot must still truncate. Otherwise its entries could fill the
/// log and block the snapshot's installation.
#[test]
fn a_replica_without_data_truncates_its_log_under_pressure() {
    for restarts in [false, true] {
        let mut world = World::with_group(3, 200, Config { snapshot_ticks: 20, ..small() });
        for value in 1..=20 {
            put_and_wait(&mut world, value);
        }
        world.run(SECOND);
        world.crash(3);
        world.node(3).engines.insert(GROUP, Engine::starting_from((0, 0)));
        world.ignores_snapshot_requests = true;
        world.boot(3);
        for value in 21..=40 {
            put_and_wait(&mut world, value);
        }
        world.run(SECOND);
        let before = first_index(&world, 3);
        request_truncation(&mut world, 3);
        let status = world.status(3, GROUP).expect("the replica exists");
        assert!(status.first_index > before, "{before}: {status:?}");
        assert_eq!(status.first_index, status.committed + 1);
        if restarts {
            world.crash(3);
            world.boot(3);
            world.run(SECOND);
        }
        // Check that node 3 still votes: with node 2 down, node 1 needs that vote to lead.
        world.crash(2);
        world.crash(1);
        world.boot(1);
        let leads = |world: &World| world.status(1, GROUP).is_some_and(|status| status.leads);
        world.run_until("a leader", |world| leads(world));
        world.ignores_snapshot_requests = false;
        put_and_wait(&mut world, 41);
        world.boot(2);
        heal_and_check(&mut world);
        assert_eq!(world.counts.snapshots, 1);
    }
}

#[test]
fn a_full_log_is_truncated_in_spite_of_an_outgoing_snapshot() {
    // With 300 ticks, a snapshot that makes no progress is cancelled after 15 s.
    let mut world = World::with_group(3, 201, Config { snapshot_ticks: 300, ..small() });
    put_and_wait(&mut world, 1);
    world.crash(3);
    for value in 2..=30 {
        put_and_wait(&mut world, value);
    }
    world.run(SECOND);
    request_truncation(&mut world, 1);
    // The snapshot is requested but never sent.
    world.ignores_snapshot_requests = true;
    world.boot(3);
    world.run(SECOND);
    assert_eq!(world.leader(GROUP), Some(1));
    let pinned = first_index(&world, 1);
    for value in 31..=60 {
        put_and_wait(&mut world, value);
    }
    world.run(SECOND);
    request_truncation(&mut world, 1);
    let kept = first_index(&world, 1);
    assert!(kept < pinned + 10, "the log is kept for the follower: {pinned}, {kept}");
    world.node(1).host.as_mut().expect("the node is up").set_log_full(true);
    world.run(SECOND);
    request_truncation(&mut world, 1);
    assert_eq!(first_index(&world, 1), kept, "the log is not truncated at once");
    world.run(5 * SECOND);
    request_truncation(&mut world, 1);
    assert!(first_index(&world, 1) > kept + 20);
    world.node(1).host.as_mut().expect("the node is up").set_log_full(false);
    world.ignores_snapshot_requests = false;
    heal_and_check(&mut world);
}
