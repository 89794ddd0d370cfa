//! Writes, strong reads and conditional writes of clients.

use stator_consensus::{Config, GroupId, Refusal};

use crate::helpers::{GROUP, await_lease, await_result, heal_and_check, put, put_and_wait};
use crate::history::OpResult;
use crate::toy::{INERT_KEY, Request};
use crate::world::{MS, World};

#[test]
fn the_first_replica_of_a_new_group_leads_at_once() {
    let mut world = World::with_group(3, 1, Config::default());
    world.run(100 * MS);
    assert_eq!(world.leader(GROUP), Some(1));
    assert_eq!(world.counts.elections, 1);
}

#[test]
fn a_write_is_read_under_the_lease() {
    let mut world = World::with_group(3, 2, Config::default());
    put_and_wait(&mut world, 7);
    await_lease(&mut world, 1);
    let read_indexes = world.counts.read_indexes;
    let token = world.read(1, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(7));
    assert_eq!((world.counts.lease_reads, world.counts.index_reads), (1, 0));
    assert!(world.counts.read_indexes <= read_indexes + 2, "the read itself needs no read index");
    heal_and_check(&mut world);
}

#[test]
fn without_leases_a_read_asks_the_quorum() {
    let config = Config { leases: false, ..Config::default() };
    let mut world = World::with_group(3, 3, config);
    put_and_wait(&mut world, 7);
    let token = world.read(1, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(7));
    assert_eq!((world.counts.lease_reads, world.counts.index_reads), (0, 1));
    heal_and_check(&mut world);
}

#[test]
fn without_trust_in_the_clock_a_read_asks_the_quorum_despite_the_lease() {
    let config = Config { trusts_clock: false, ..Config::default() };
    let mut world = World::with_group(3, 3, config);
    put_and_wait(&mut world, 7);
    world.run(500 * MS);
    assert!(world.counts.leases > 0);
    let token = world.read(1, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(7));
    assert_eq!((world.counts.lease_reads, world.counts.index_reads), (0, 1));
    heal_and_check(&mut world);
}

#[test]
fn a_blocked_applier_delays_reads_only_for_entries_that_change_something() {
    for (keys, expected) in [
        ([INERT_KEY; 2], Some(&OpResult::Value(7))),
        ([1, INERT_KEY], None),
        ([INERT_KEY, 1], None),
    ] {
        let mut world = World::with_group(3, 2, Config::default());
        put_and_wait(&mut world, 7);
        world.conditions.apply = (4000 * MS, 4001 * MS);
        for key in keys {
            world.submit(1, GROUP, Request::Put { key, value: 8 });
            world.run(50 * MS);
        }
        // The lease from before these entries ends meanwhile.
        world.run(2000 * MS);
        let token = world.read(1, GROUP, 1);
        world.run(500 * MS);
        assert_eq!(world.history.result(token), expected, "{keys:?}");
    }
}

#[test]
fn a_follower_names_the_leader() {
    let mut world = World::with_group(3, 4, Config::default());
    put_and_wait(&mut world, 7);
    let (write, read) = (put(&mut world, 2, 8), world.read(3, GROUP, 1));
    let refused = OpResult::Refused(Refusal::NotLeader(Some(stator_consensus::NodeId(1))));
    await_result(&mut world, write, &refused);
    await_result(&mut world, read, &refused);
}

#[test]
fn a_group_of_one_serves_by_itself() {
    let mut world = World::with_group(1, 5, Config::default());
    put_and_wait(&mut world, 7);
    let token = world.read(1, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(7));
    assert_eq!((world.counts.lease_reads, world.counts.messages), (1, 0));
    world.crash(1);
    world.boot(1);
    let token = put(&mut world, 1, 8);
    await_result(&mut world, token, &OpResult::Done);
    heal_and_check(&mut world);
}

#[test]
fn a_request_for_an_unknown_group_is_refused() {
    let mut world = World::with_group(1, 6, Config::default());
    let token = world.submit(1, GroupId(9), Request::Put { key: 1, value: 1 });
    await_result(&mut world, token, &OpResult::Refused(Refusal::NoGroup));
}

#[test]
fn a_failed_condition_waits_for_the_write_it_saw() {
    let mut world = World::with_group(3, 10, Config::default());
    put_and_wait(&mut world, 1);
    await_lease(&mut world, 1);
    world.isolate(1);
    // The put never commits, so nobody may learn its value.
    let uncommitted = put(&mut world, 1, 2);
    world.run(5 * MS);
    let condition = world.submit(1, GROUP, Request::PutIf { key: 1, expected: u64::MAX, value: 9 });
    world.run(100 * MS);
    assert_eq!((world.history.result(uncommitted), world.history.result(condition)), (None, None));
    world.run_until("an answer", |world| world.history.result(condition).is_some());
    assert!(matches!(
        world.history.result(condition),
        Some(OpResult::Refused(Refusal::NotLeader(_)))
    ));
    heal_and_check(&mut world);
}

#[test]
fn a_failed_condition_is_a_consistent_read() {
    let mut world = World::with_group(3, 11, Config::default());
    put_and_wait(&mut world, 1);
    await_lease(&mut world, 1);
    world.isolate(1);
    world.run_until("the lease to end", |world| {
        let clock = world.nodes[&1].clock(world.now);
        world.nodes[&1].views[&GROUP].begin(clock).is_none()
    });
    // Node 1 is isolated and its lease has expired, but it still considers itself the leader.
    let condition = world.submit(1, GROUP, Request::PutIf { key: 1, expected: u64::MAX, value: 9 });
    world.run(50 * MS);
    assert_eq!(world.history.result(condition), None, "no answer without a quorum");
    put_and_wait(&mut world, 2);
    heal_and_check(&mut world);
}
