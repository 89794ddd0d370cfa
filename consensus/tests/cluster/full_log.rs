//! Followers whose log is full still learn what is committed, and get the snapshots that free the
//! log.

use stator_consensus::{AcceptedEntries, Event};

use crate::helpers::{GROUP, heal_and_check, put, put_and_wait};
use crate::snapshots::small;
use crate::world::{MS, SECOND, World};

fn set_log_full(world: &mut World, node: u64, is_full: bool) {
    let host = world.node(node).host.as_mut().expect("the node is up");
    host.set_accepted(if is_full { AcceptedEntries::None } else { AcceptedEntries::All });
    host.set_log_full(is_full);
}

/// Otherwise it could never apply and truncate them.
#[test]
fn a_follower_with_a_full_log_learns_that_its_entries_are_committed() {
    let mut world = World::with_group(3, 87, small());
    put_and_wait(&mut world, 1);
    world.run(100 * MS);
    world.cut.extend([(2, 1), (3, 1)]);
    put(&mut world, 1, 2);
    world.run(100 * MS);
    let status = |world: &World| world.status(3, GROUP).expect("the replica exists");
    let last_index = status(&world).last_index;
    assert!(status(&world).committed < last_index);
    set_log_full(&mut world, 3, true);
    put(&mut world, 1, 3);
    world.run(100 * MS);
    world.crash(1);
    world.run_until("a new leader", |world| world.status(2, GROUP).is_some_and(|it| it.leads));
    world.heal();
    world.boot(1);
    world.run_until("the commit", |world| status(world).applied == last_index);
    assert_eq!(status(&world).last_index, last_index, "it has accepted no entry");
    set_log_full(&mut world, 3, false);
    heal_and_check(&mut world);
}

#[test]
fn a_full_log_that_requests_a_snapshot_accepts_the_first_entry_of_a_new_leader() {
    let mut world = World::with_group(2, 88, small());
    put_and_wait(&mut world, 1);
    world.cut.insert((2, 1));
    put(&mut world, 1, 2);
    world.run(100 * MS);
    set_log_full(&mut world, 2, true);
    world.send_event(2, Event::SnapshotLost { group: GROUP });
    world.run(100 * MS);
    world.crash(1);
    world.heal();
    world.boot(1);
    world.run_until("its snapshot", |world| world.counts.snapshots == 1);
    set_log_full(&mut world, 2, false);
    heal_and_check(&mut world);
}

/// The leader needs this follower's acknowledgement before it can make the snapshot that the
/// follower requests.
#[test]
fn a_request_for_a_snapshot_of_uncommitted_entries_does_not_block_their_commit() {
    let mut world = World::with_group(2, 86, small());
    put_and_wait(&mut world, 1);
    let leader = world.await_leader(GROUP);
    let follower = 3 - leader;
    let last_index = |world: &World| world.status(follower, GROUP).map(|status| status.last_index);
    let before = last_index(&world);
    put(&mut world, leader, 2);
    world.cut.insert((follower, leader));
    world.run(100 * MS);
    assert!(last_index(&world) > before, "the follower has the uncommitted entry");
    set_log_full(&mut world, follower, true);
    put(&mut world, leader, 3);
    world.run(100 * MS);
    world.crash(leader);
    world.run(2 * SECOND);
    world.send_event(follower, Event::SnapshotLost { group: GROUP });
    world.heal();
    world.boot(leader);
    world.run(5 * SECOND);
    set_log_full(&mut world, follower, false);
    world.run_until("its snapshot", |world| world.counts.snapshots == 1);
    heal_and_check(&mut world);
}

/// raft-rs requests a snapshot only once the log has an entry of the leader's term. A full log may
/// not reach that entry, but the request must still be sent.
#[test]
fn a_full_log_does_not_block_the_request_for_a_snapshot() {
    let mut world = World::with_group(3, 84, small());
    put_and_wait(&mut world, 1);
    world.run(SECOND / 5);
    let leader = world.await_leader(GROUP);
    let full = (1..=3).find(|id| *id != leader).expect("a follower");
    set_log_full(&mut world, full, true);
    put_and_wait(&mut world, 2);
    let to = (1..=3).find(|id| *id != leader && *id != full).expect("another follower");
    world.crash(leader);
    world.boot(leader);
    world.run_until("a new term", |world| {
        let term = |id| world.status(id, GROUP).map(|status| status.term);
        world.leader(GROUP).is_some() && term(to) > Some(1) && term(to) == term(full)
    });
    put_and_wait(&mut world, 3);
    world.send_event(full, Event::SnapshotLost { group: GROUP });
    world.run_until("its snapshot", |world| world.counts.snapshots == 1);
    set_log_full(&mut world, full, false);
    heal_and_check(&mut world);
}

#[test]
fn a_full_log_that_is_longer_than_the_leaders_gets_a_snapshot() {
    let mut world = World::with_group(3, 85, small());
    put_and_wait(&mut world, 1);
    let old = world.await_leader(GROUP);
    world.isolate(old);
    for value in 2..8 {
        put(&mut world, old, value);
        world.run(20 * MS);
    }
    set_log_full(&mut world, old, true);
    world.run_until("another leader", |world| world.leader(GROUP).is_some_and(|id| id != old));
    let new = world.await_leader(GROUP);
    let last_index = |id| world.status(id, GROUP).map(|status| status.last_index);
    assert!(last_index(old) > last_index(new));
    world.send_event(old, Event::SnapshotLost { group: GROUP });
    world.heal();
    world.run_until("its snapshot", |world| world.counts.snapshots == 1);
    set_log_full(&mut world, old, false);
    heal_and_check(&mut world);
}
