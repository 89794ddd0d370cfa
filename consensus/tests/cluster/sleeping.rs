//! Idle groups sleep, and are woken when something happens.

use stator_consensus::{Config, GroupId};

use crate::helpers::{GROUP, await_result, heal_and_check, put, put_and_wait};
use crate::history::OpResult;
use crate::world::{SECOND, World};

fn is_asleep(world: &World, node: u64) -> bool {
    world.status(node, GROUP).is_some_and(|status| status.asleep)
}

fn await_sleep(world: &mut World) {
    world.run_until("sleep", |world| world.ids().into_iter().all(|id| is_asleep(world, id)));
}

#[test]
fn an_idle_group_sends_nothing_but_pings() {
    let mut world = World::new(3, 1, Config::default());
    for group in 1..=20 {
        world.create(GroupId(group), &[1, 2, 3]);
    }
    put_and_wait(&mut world, 1);
    await_sleep(&mut world);
    world.run(SECOND);
    let (messages, pings) = (world.counts.messages, world.counts.pings);
    world.run(10 * SECOND);
    assert_eq!(world.counts.messages, messages);
    assert!(
        (390..=410).contains(&(world.counts.pings - pings)),
        "three nodes each ping two peers every three ticks"
    );
    assert!(world.ids().into_iter().all(|id| is_asleep(&world, id)));
}

#[test]
fn a_write_wakes_the_group_and_it_sleeps_again() {
    let mut world = World::with_group(3, 2, Config::default());
    put_and_wait(&mut world, 1);
    await_sleep(&mut world);
    let term = world.status(1, GROUP).expect("the replica exists").term;
    let token = put(&mut world, 1, 2);
    await_result(&mut world, token, &OpResult::Done);
    await_sleep(&mut world);
    let token = world.read(1, GROUP, 1);
    await_result(&mut world, token, &OpResult::Value(2));
    assert_eq!(world.counts.lease_reads, 0, "a sleeping leader holds no lease");
    await_sleep(&mut world);
    assert_eq!(world.status(1, GROUP).expect("the replica exists").term, term, "nobody campaigned");
    heal_and_check(&mut world);
}

#[test]
fn a_crash_of_the_leaders_node_wakes_its_followers() {
    let mut world = World::with_group(3, 3, Config::default());
    put_and_wait(&mut world, 1);
    await_sleep(&mut world);
    world.crash(1);
    let leader = world.await_leader(GROUP);
    assert_ne!(leader, 1);
    put_and_wait(&mut world, 2);
    heal_and_check(&mut world);
}

#[test]
fn a_request_to_a_sleeping_follower_of_a_stopped_leader_starts_an_election() {
    let mut world = World::with_group(3, 4, Config::default());
    world.create(GroupId(2), &[1, 2, 3]);
    put_and_wait(&mut world, 1);
    await_sleep(&mut world);
    // The node lives and sends pings; only its replica has stopped.
    let reason = "its disk failed".to_owned();
    world.send_event(1, stator_consensus::Event::Stop { group: GROUP, reason });
    world.run(5 * SECOND);
    assert!(is_asleep(&world, 2), "the follower has not noticed the stop");
    put(&mut world, 2, 2);
    let leader = world.await_leader(GROUP);
    let token = put(&mut world, leader, 3);
    await_result(&mut world, token, &OpResult::Done);
}

#[test]
fn a_lost_sleep_message_is_sent_again() {
    let mut world = World::with_group(3, 5, Config::default());
    put_and_wait(&mut world, 1);
    let is_sleep_message = |message: &stator_consensus::PeerMessage, to: u64| {
        message.class == stator_consensus::Class::Rest && to == 3
    };
    world.filter = Some(is_sleep_message);
    world.run_until("the leader to sleep", |world| is_asleep(world, 1));
    assert!(!is_asleep(&world, 3));
    world.filter = None;
    await_sleep(&mut world);
    assert_eq!(world.leader(GROUP), Some(1));
    heal_and_check(&mut world);
}

#[test]
fn a_group_with_a_dead_follower_does_not_sleep() {
    let mut world = World::with_group(3, 6, Config::default());
    put_and_wait(&mut world, 1);
    world.crash(3);
    put_and_wait(&mut world, 2);
    world.run(6 * SECOND);
    assert!(!is_asleep(&world, 1), "it has entries for the follower");
    world.boot(3);
    await_sleep(&mut world);
    heal_and_check(&mut world);
}
