//! Deadlines, and limits on the bytes of requests, entries and messages.

use stator_consensus::{AcceptedEntries, Config, GroupId, Refusal};

use crate::helpers::{GROUP, await_result, heal_and_check, put_and_wait};
use crate::history::OpResult;
use crate::node::Token;
use crate::toy::Request;
use crate::world::{MS, SECOND, World};

/// Counts the requests that are done, and those that were throttled. No other result is allowed.
#[track_caller]
fn done_and_throttled(world: &World, tokens: &[Token]) -> (usize, usize) {
    let count = |result| {
        tokens.iter().filter(|token| world.history.result(**token) == Some(&result)).count()
    };
    let (done, throttled) = (count(OpResult::Done), count(OpResult::Refused(Refusal::Throttled)));
    assert_eq!(done + throttled, tokens.len());
    (done, throttled)
}

#[test]
fn a_waiting_request_expires() {
    let config = Config { leases: false, ..Config::default() };
    let mut world = World::with_group(3, 15, config);
    put_and_wait(&mut world, 1);
    world.isolate(1);
    let reader = world.read(1, GROUP, 1);
    let request = Request::PutIf { key: 1, expected: u64::MAX, value: 1 };
    let condition = world.submit_until(1, GROUP, request, 200 * MS);
    world.run(300 * MS);
    assert_eq!(world.history.result(condition), Some(&OpResult::Refused(Refusal::Expired)));
    assert_eq!(world.history.result(reader), None, "the read has a later deadline");
    heal_and_check(&mut world);
}

#[test]
fn requests_over_the_limit_are_throttled_and_not_applied() {
    let config = Config {
        entry_bytes_max: 4 << 10,
        message_bytes_max: 4 << 10,
        in_flight_bytes_max: 16 << 10,
        ..Config::default()
    };
    let mut world = World::with_group(3, 16, config);
    put_and_wait(&mut world, 1);
    let messages_before = world.counts.messages;
    let tokens: Vec<Token> = (2..40)
        .map(|value| world.submit(1, GROUP, Request::Big { key: value as u8, value, len: 1000 }))
        .collect();
    world.run(SECOND);
    let (done, throttled) = done_and_throttled(&world, &tokens);
    assert!(done >= 14 && throttled >= 14, "{done} done, {throttled} throttled");
    assert!(world.counts.messages > messages_before);
    heal_and_check(&mut world);
}

#[test]
fn outcomes_count_against_the_limit_of_bytes_in_flight() {
    let config = Config {
        entry_bytes_max: 4 << 10,
        message_bytes_max: 4 << 10,
        in_flight_bytes_max: 16 << 10,
        leases: false,
        ..Config::default()
    };
    let mut world = World::with_group(3, 16, config);
    put_and_wait(&mut world, 1);
    // Three cases with large outcomes: writes that share one entry, writes in separate entries, and
    // requests that write nothing.
    for (nth, pause) in [0, MS / 100, MS / 100].into_iter().enumerate() {
        let submit = |value| {
            let (key, len) = (value as u8, 1000);
            let put = Request::LargeOutcome { key, value, len };
            let request = if nth == 2 { Request::OutcomeOnly { len } } else { put };
            let token = world.submit(1, GROUP, request);
            world.run(pause);
            token
        };
        let first = 2 + 40 * nth as u64;
        let tokens: Vec<Token> = (first..first + 38).map(submit).collect();
        world.run(SECOND);
        let (done, throttled) = done_and_throttled(&world, &tokens);
        assert!(done >= 14 && throttled >= 14, "{nth}: {done} done, {throttled} throttled");
    }
    heal_and_check(&mut world);
}

#[test]
fn a_host_limits_the_bytes_in_flight_of_all_its_groups() {
    let config = Config {
        entry_bytes_max: 4 << 10,
        message_bytes_max: 4 << 10,
        in_flight_bytes_max: 8 << 10,
        host_in_flight_bytes_max: 12 << 10,
        ..Config::default()
    };
    let mut world = World::new(3, 17, config);
    for group in 1..=4 {
        world.create(GroupId(group), &[1, 2, 3]);
    }
    world.run(SECOND);
    let tokens: Vec<Token> = (0..24)
        .map(|at| {
            let request = Request::Big { key: at as u8, value: at + 1, len: 1000 };
            world.submit(1, GroupId(1 + at % 4), request)
        })
        .collect();
    world.run(SECOND);
    let done = tokens
        .iter()
        .filter(|token| world.history.result(**token) == Some(&OpResult::Done))
        .count();
    assert!((10..=12).contains(&done), "{done} of 24 fit in 12 KiB");
    assert_eq!(world.nodes[&1].host.as_ref().expect("the node is up").in_flight_bytes(), 0);
    heal_and_check(&mut world);
}

/// Checks that ten requests of one turn become five entries, because the size of an entry is
/// limited.
fn check_five_entries(request: impl Fn(u8) -> Request) {
    let config = Config { entry_bytes_max: 2 << 10, ..Config::default() };
    let mut world = World::with_group(3, 18, config);
    put_and_wait(&mut world, 1);
    let before = world.status(1, GROUP).expect("the replica exists").last_index;
    let tokens: Vec<Token> = (0..10).map(|at| world.submit(1, GROUP, request(2 + at))).collect();
    for token in tokens {
        await_result(&mut world, token, &OpResult::Done);
    }
    assert_eq!(world.status(1, GROUP).expect("the replica exists").last_index, before + 5);
    heal_and_check(&mut world);
}

#[test]
fn a_turn_splits_its_requests_into_several_entries() {
    check_five_entries(|key| Request::Big { key, value: 1, len: 900 });
}

#[test]
fn the_size_of_an_entry_is_limited_by_its_real_content() {
    // Each entry holds two requests: the second fits by its estimated size, but its real size
    // leaves no space for a third.
    check_five_entries(|key| Request::Underestimated { key, value: 1, len: 1600 });
}

#[test]
fn a_follower_without_space_refuses_entries_and_catches_up_later() {
    let mut world = World::with_group(3, 19, Config::default());
    put_and_wait(&mut world, 1);
    world.run(SECOND);
    let accept = |world: &mut World, accepted| {
        world.node(3).host.as_mut().expect("the node is up").set_accepted(accepted);
    };
    accept(&mut world, AcceptedEntries::None);
    let before = world.status(3, GROUP).expect("the replica exists");
    for value in 2..50 {
        put_and_wait(&mut world, value);
    }
    world.run(2 * SECOND);
    let after = world.status(3, GROUP).expect("the replica exists");
    assert_eq!(after.last_index, before.last_index, "the follower accepted no entries");
    assert_eq!(
        (after.term, after.leader),
        (before.term, before.leader),
        "the term and the leader are unchanged"
    );
    accept(&mut world, AcceptedEntries::Only(GROUP));
    put_and_wait(&mut world, 50);
    let last = world.status(1, GROUP).expect("the replica exists").last_index;
    world.run_until("the follower to catch up", |world| {
        world.status(3, GROUP).expect("the replica exists").last_index == last
    });
    heal_and_check(&mut world);
}

#[test]
fn a_follower_without_space_accepts_entries_only_while_the_quorum_needs_it() {
    let mut world = World::with_group(3, 19, Config::default());
    put_and_wait(&mut world, 1);
    world.run(SECOND);
    let allow = |world: &mut World, bytes| {
        let host = world.node(3).host.as_mut().expect("the node is up");
        host.set_accepted(AcceptedEntries::Only(GroupId(GROUP.0 + 1)));
        host.set_urgent_bytes_max(bytes);
    };
    let last_index = |world: &World, node| world.status(node, GROUP).expect("a replica").last_index;
    allow(&mut world, usize::MAX);
    let before = last_index(&world, 3);
    (2..20).for_each(|value| put_and_wait(&mut world, value));
    world.run(2 * SECOND);
    assert_eq!(last_index(&world, 3), before, "the others commit without it");

    allow(&mut world, 100);
    world.crash(2);
    let token = crate::helpers::put(&mut world, 1, 20);
    world.run(SECOND);
    assert_eq!(last_index(&world, 3), before, "the missing entries are too large");
    allow(&mut world, usize::MAX);
    await_result(&mut world, token, &OpResult::Done);
    assert_eq!(last_index(&world, 3), last_index(&world, 1));

    world.node(3).host.as_mut().expect("the node is up").set_accepted(AcceptedEntries::All);
    heal_and_check(&mut world);
}

/// A follower limits the entries that it accepts per turn, because the log can free space only
/// between turns.
#[test]
fn a_turn_accepts_a_limited_number_of_entries() {
    let config = Config { turn_message_bytes_max: 1000, ..Config::default() };
    let mut world = World::new(3, 20, config);
    let groups = (1..=8).map(GroupId).collect::<Vec<_>>();
    for group in &groups {
        world.create(*group, &[1, 2, 3]);
    }
    world.run(SECOND);
    for value in 1..=20 {
        let submit =
            |group: &GroupId| world.submit(1, *group, Request::Big { key: 1, value, len: 900 });
        let tokens: Vec<_> = groups.iter().map(submit).collect();
        for token in tokens {
            await_result(&mut world, token, &OpResult::Done);
        }
    }
    assert!(world.counts.throttled_messages > 0);
    heal_and_check(&mut world);
}
