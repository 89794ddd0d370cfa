//! Truncated logs, and followers that need truncated entries.

use stator_consensus::{Class, Config, Event, GroupId, PeerMessage, ReplicaId};

use crate::helpers::{GROUP, await_result, heal_and_check, put_and_wait};
use crate::history::OpResult;
use crate::node::Job;
use crate::toy::{Engine, open};
use crate::world::{Conditions, MS, SECOND, World};

pub(crate) fn small() -> Config {
    Config { truncate_entries: 8, cache_bytes_max: 64, ..Config::default() }
}

/// Creates a cluster in which node 3 is down, and the other nodes have truncated entries that it
/// needs.
fn lagging_follower(seed: u64) -> World {
    lagging_follower_with(seed, small())
}

fn lagging_follower_with(seed: u64, config: Config) -> World {
    let mut world = World::with_group(3, seed, config);
    put_and_wait(&mut world, 1);
    world.crash(3);
    for value in 2..=30 {
        put_and_wait(&mut world, value);
    }
    world.run(SECOND);
    request_truncation(&mut world);
    world
}

fn request_truncation(world: &mut World) {
    for id in world.ids() {
        let last = world.status(id, GROUP).map_or(0, |status| status.last_index);
        world.send_event(id, Event::Pressure { group: GROUP, index: last });
    }
    world.run(100 * MS);
}

#[test]
fn entries_that_all_replicas_have_are_truncated() {
    let mut world = World::with_group(3, 1, small());
    for value in 1..=40 {
        put_and_wait(&mut world, value);
    }
    world.run(SECOND);
    for id in 1..=3 {
        let status = world.status(id, GROUP).expect("the replica exists");
        assert!(
            status.first_index > 30 && status.last_index - status.first_index < 16,
            "{status:?}"
        );
    }
    world.crash(2);
    world.boot(2);
    put_and_wait(&mut world, 41);
    heal_and_check(&mut world);
}

#[test]
fn the_log_is_kept_for_a_lagging_follower_until_space_is_needed() {
    let mut world = World::with_group(3, 2, small());
    put_and_wait(&mut world, 1);
    world.crash(3);
    for value in 2..=30 {
        put_and_wait(&mut world, value);
    }
    world.run(SECOND);
    let first = world.status(1, GROUP).expect("the replica exists").first_index;
    assert!(first < 16, "the leader keeps what node 3 needs: {first}");
    request_truncation(&mut world);
    assert!(world.status(1, GROUP).expect("the replica exists").first_index > 30);
    world.boot(3);
    heal_and_check(&mut world);
    assert_eq!(world.counts.snapshots, 1);
}

#[test]
fn a_follower_that_lags_a_little_gets_entries_from_the_log() {
    let mut world = World::with_group(3, 3, small());
    put_and_wait(&mut world, 1);
    world.isolate(3);
    for value in 2..=30 {
        put_and_wait(&mut world, value);
    }
    heal_and_check(&mut world);
    assert_eq!(world.counts.snapshots, 0);
}

#[test]
fn a_follower_that_lags_far_gets_a_snapshot_and_then_serves() {
    let mut world = lagging_follower(4);
    world.boot(3);
    world.run_until("the snapshot", |world| world.counts.snapshots == 1);
    put_and_wait(&mut world, 31);
    heal_and_check(&mut world);
    world.isolate(world.leader(GROUP).expect("a leader"));
    put_and_wait(&mut world, 32);
    heal_and_check(&mut world);
}

#[test]
fn an_interrupted_snapshot_is_tried_again() {
    let mut world = lagging_follower(5);
    let is_snapshot = |message: &PeerMessage, _: u64| message.class == Class::Snapshot;
    world.filter = Some(is_snapshot);
    world.boot(3);
    world.run(3 * SECOND);
    assert_eq!(world.counts.snapshots, 0);
    world.filter = None;
    world.run_until("the snapshot", |world| world.counts.snapshots == 1);
    heal_and_check(&mut world);
}

#[test]
fn a_crash_during_the_installation_of_a_snapshot_loses_nothing() {
    for seed in 0..40 {
        let mut world = lagging_follower(10 + seed);
        world.boot(3);
        world.conditions =
            Conditions { sync: (2 * MS, 9 * MS), apply: (2 * MS, 9 * MS), ..world.conditions };
        world.run_until("the snapshot", |world| world.counts.snapshots == 1);
        world.run(seed * MS / 2);
        world.crash(3);
        world.boot(3);
        put_and_wait(&mut world, 31);
        heal_and_check(&mut world);
    }
}

/// Creates a cluster in which node 3 has accepted a snapshot but not installed it.
fn about_to_install(seed: u64) -> World {
    let mut world = lagging_follower(seed);
    world.boot(3);
    world.node(3).applier_busy = true;
    world.run_until("the snapshot", |world| world.counts.snapshots == 1);
    world.run(100 * MS);
    world
}

#[test]
fn a_replica_whose_snapshot_is_missing_at_start_gets_another() {
    for seed in 60..70 {
        let mut world = about_to_install(seed);
        world.crash(3);
        world.node(3).received.clear();
        world.boot(3);
        put_and_wait(&mut world, 31);
        heal_and_check(&mut world);
        assert_eq!(world.counts.snapshots, 2);
        world.isolate(world.leader(GROUP).expect("a leader"));
        put_and_wait(&mut world, 32);
        heal_and_check(&mut world);
    }
}

/// A replica without data may not campaign, so it must wake the sleeping leader with pre-vote
/// requests to get a snapshot.
#[test]
fn a_replica_with_an_empty_engine_wakes_a_sleeping_leader() {
    let mut world = lagging_follower(100);
    world.boot(3);
    heal_and_check(&mut world);
    world.crash(3);
    let node = world.node(3);
    node.received.clear();
    node.engines.insert(GROUP, Engine::starting_from((0, 0)));
    let sleeps = |world: &World, id| world.status(id, GROUP).is_some_and(|status| status.asleep);
    world.run_until("sleep", |world| [1, 2].iter().all(|id| sleeps(world, *id)));
    let before = world.counts.snapshots;
    world.boot(3);
    world.run_until("the snapshot", |world| world.counts.snapshots > before);
    heal_and_check(&mut world);
}

#[test]
fn a_replica_that_cannot_install_its_snapshot_gets_another() {
    let mut world = about_to_install(80);
    world.node(3).jobs.clear();
    world.send_event(3, Event::SnapshotLost { group: GROUP });
    world.node(3).applier_busy = false;
    put_and_wait(&mut world, 31);
    heal_and_check(&mut world);
    assert_eq!(world.counts.snapshots, 2);
}

/// The replica loses its snapshot after it has installed it and applied later entries.
#[test]
fn a_replica_that_lost_a_snapshot_it_had_installed_gets_another() {
    let mut world = lagging_follower(81);
    world.boot(3);
    world.run_until("the snapshot", |world| world.counts.snapshots == 1);
    put_and_wait(&mut world, 31);
    heal_and_check(&mut world);
    world.node(3).jobs.clear();
    world.send_event(3, Event::SnapshotLost { group: GROUP });
    put_and_wait(&mut world, 32);
    world.run_until("a second snapshot", |world| world.counts.snapshots == 2);
    heal_and_check(&mut world);
}

#[test]
fn a_leader_that_lost_its_data_transfers_its_leadership() {
    let mut world = World::with_group(3, 82, small());
    put_and_wait(&mut world, 1);
    let before = world.await_leader(GROUP);
    world.send_event(before, Event::SnapshotLost { group: GROUP });
    world.run_until("another leader", |world| {
        world.leader(GROUP).is_some_and(|leader| leader != before)
    });
    put_and_wait(&mut world, 2);
    world.run_until("its snapshot", |world| world.counts.snapshots == 1);
    heal_and_check(&mut world);
}

/// Node 3's log is as long as the leader's, so only its snapshot request shows that it has no data.
#[test]
fn a_replica_that_requests_a_snapshot_is_not_a_transfer_target() {
    let config = Config { snapshot_ticks: 20, ..small() };
    let mut world = World::with_group(3, 83, config);
    put_and_wait(&mut world, 1);
    world.run(SECOND / 5);
    world.ignores_snapshot_requests = true;
    world.send_event(3, Event::SnapshotLost { group: GROUP });
    world.run(SECOND / 5);
    let ends = [1, 3].map(|id| world.status(id, GROUP).expect("the replica exists").last_index);
    assert_eq!((world.leader(GROUP), ends[0]), (Some(1), ends[1]));
    world.send_event(1, Event::HandOver { group: GROUP, to: None });
    world.run_until("a new leader", |world| world.leader(GROUP).is_some_and(|leader| leader != 1));
    assert_eq!((world.leader(GROUP), world.counts.transfers), (Some(2), 1));
    world.ignores_snapshot_requests = false;
    heal_and_check(&mut world);
}

#[test]
fn a_replica_without_data_votes_and_does_not_lead() {
    let mut world = about_to_install(90);
    world.crash(3);
    world.node(3).received.clear();
    // Node 2 is down, so node 1 needs the vote of the replica without data.
    world.crash(2);
    world.crash(1);
    world.boot(1);
    world.boot(3);
    world.run_until("a leader", |world| world.leader(GROUP) == Some(1));
    put_and_wait(&mut world, 31);
    world.boot(2);
    heal_and_check(&mut world);
    assert_eq!(world.counts.snapshots, 2);
}

#[test]
fn a_replica_without_data_does_not_lead_even_if_nobody_else_can() {
    let config = Config { snapshot_ticks: 20, ..small() };
    let mut world = World::with_group(3, 84, config);
    put_and_wait(&mut world, 1);
    world.run(SECOND / 5);
    world.ignores_snapshot_requests = true;
    world.send_event(3, Event::SnapshotLost { group: GROUP });
    world.run(SECOND / 5);
    // Node 2 votes, but does not campaign because it retires.
    world.send_event(2, Event::Retire);
    world.crash(1);
    world.run(3 * SECOND);
    let leads = |id| world.status(id, GROUP).expect("the replica exists").leads;
    assert!(!leads(2) && !leads(3) && world.faults.is_empty());
    world.ignores_snapshot_requests = false;
    world.boot(1);
    world.run_until("a leader", |world| world.leader(GROUP) == Some(1));
    put_and_wait(&mut world, 2);
    heal_and_check(&mut world);
}

/// R12: raft-rs panics when a replica campaigns before it has installed the snapshot that its log
/// starts from.
#[test]
fn a_replica_that_is_still_installing_does_not_campaign() {
    let mut world = lagging_follower(60);
    world.boot(3);
    world.run(200 * MS);
    world.node(3).applier_busy = true;
    world.run_until("the snapshot", |world| world.counts.snapshots == 1);
    world.run(100 * MS);
    world.isolate(3);
    let term = world.status(3, GROUP).expect("the replica exists").term;
    world.run(3 * SECOND);
    assert_eq!(world.faults, []);
    assert_eq!(world.status(3, GROUP).expect("the replica exists").term, term);
    world.node(3).applier_busy = false;
    heal_and_check(&mut world);
}

#[test]
fn a_snapshot_without_reports_is_cancelled() {
    let config = Config { snapshot_ticks: 20, ..small() };
    let mut world = lagging_follower_with(6, config);
    world.boot(3);
    // The leader's node never prepares the snapshot.
    world.ignores_snapshot_requests = true;
    world.run(4 * SECOND);
    assert!(world.counts.snapshots == 0 && world.counts.snapshots_over >= 2);
    world.ignores_snapshot_requests = false;
    heal_and_check(&mut world);
    assert_eq!(world.counts.snapshots, 1);
}

#[test]
fn a_snapshot_that_makes_progress_is_not_cancelled() {
    let config = Config { snapshot_ticks: 20, ..small() };
    let mut world = lagging_follower_with(6, config);
    world.ignores_snapshot_requests = true;
    world.boot(3);
    let leader = world.await_leader(GROUP);
    for _ in 0..20 {
        world.run(SECOND / 5);
        world.send_event(leader, Event::SnapshotGoesOn { group: GROUP, to: ReplicaId(103) });
    }
    assert_eq!(world.counts.snapshots_over, 0);
    world.ignores_snapshot_requests = false;
    world.run_until("the cancellation of the stalled snapshot", |world| {
        world.counts.snapshots_over == 1
    });
    heal_and_check(&mut world);
}

#[test]
fn a_lagging_applier_makes_its_group_refuse_entries() {
    let config = Config { apply_backlog_bytes_max: 2000, apply_bytes_max: 1000, ..small() };
    let mut world = World::with_group(3, 7, config);
    put_and_wait(&mut world, 1);
    // Wait for a heartbeat to bring the commit index to node 3, before its applier is blocked.
    world.run(SECOND);
    world.node(3).applier_busy = true;
    for value in 2..=80 {
        let token = world.submit(1, GROUP, crate::toy::Request::Big { key: 1, value, len: 200 });
        await_result(&mut world, token, &OpResult::Done);
    }
    assert!(world.counts.throttled_messages > 0);
    let queued: usize = world.nodes[&3].jobs.len();
    assert!(queued <= 20, "{queued} jobs wait for the applier");
    assert_eq!(open(&world.nodes[&3].engines[&GROUP]).data.registers.get(&1), Some(&1));
    world.node(3).applier_busy = false;
    world.send_event(3, Event::Ping(stator_consensus::NodeId(1)));
    heal_and_check(&mut world);
}

#[test]
fn a_lagging_applier_makes_all_groups_of_a_host_refuse_entries() {
    let config = Config { host_apply_backlog_bytes_max: 10_000, ..small() };
    let mut world = World::new(3, 8, config);
    let groups = (1..=8).map(GroupId).collect::<Vec<_>>();
    for group in &groups {
        world.create(*group, &[1, 2, 3]);
    }
    world.run(SECOND);
    world.node(3).applier_busy = true;
    for value in 1..=20 {
        for group in &groups {
            let request = crate::toy::Request::Big { key: 1, value, len: 1000 };
            let token = world.submit(1, *group, request);
            await_result(&mut world, token, &OpResult::Done);
        }
    }
    assert!(world.counts.throttled_messages > 0);
    let bytes = |job: &Job| match job {
        Job::Apply(job) => job.entries.iter().map(|entry| entry.data.len()).sum(),
        Job::Install(_) => 0,
    };
    let queued: usize = world.nodes[&3].jobs.iter().map(bytes).sum();
    assert!((10_000..20_000).contains(&queued), "{queued} bytes wait for the applier");
    world.node(3).applier_busy = false;
    world.send_event(3, Event::Ping(stator_consensus::NodeId(1)));
    heal_and_check(&mut world);
}
