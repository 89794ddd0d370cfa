//! Replicas that fail, are removed or restarted, or whose data is replaced.

use stator_consensus::{Config, Event, GroupId, Refusal};

use crate::helpers::{GROUP, await_lease, await_result, heal_and_check, put, put_and_wait};
use crate::history::OpResult;
use crate::toy::Request;
use crate::world::{MS, SECOND, World};

#[test]
fn a_fault_stops_only_its_group_and_every_request_is_answered() {
    for panic in [false, true] {
        let mut world = World::new(1, 19, Config::default());
        for group in 1..=3 {
            world.create(GroupId(group), &[1]);
        }
        world.run(SECOND);
        let mut submit = |group, request| world.submit(1, GroupId(group), request);
        let stopped = [
            submit(2, Request::Put { key: 1, value: 1 }),
            submit(2, Request::PutIf { key: 1, expected: 1, value: 2 }),
            submit(2, Request::Fail { panic }),
            submit(2, Request::Put { key: 1, value: 3 }),
        ];
        let safe = [1, 3].map(|group| submit(group, Request::Put { key: 1, value: 1 }));
        world.run(SECOND);
        for token in stopped {
            let result = world.history.result(token);
            assert!(matches!(result, Some(OpResult::Refused(Refusal::Stopped(_)))), "{result:?}");
        }
        for token in safe {
            assert_eq!(world.history.result(token), Some(&OpResult::Done));
        }
        assert_eq!(world.faults.len(), 1);
        world.faults.clear();
        world.check();
    }
}

#[test]
fn a_temporary_read_error_stops_no_replica() {
    let mut world = World::with_group(1, 21, Config::default());
    put_and_wait(&mut world, 1);
    let mut submit = |request| world.submit(1, GROUP, request);
    let refused = [submit(Request::Put { key: 1, value: 2 }), submit(Request::Unreadable)];
    let later = submit(Request::PutIf { key: 1, expected: 1, value: 3 });
    for token in refused {
        await_result(&mut world, token, &OpResult::Refused(Refusal::Throttled));
    }
    await_result(&mut world, later, &OpResult::Done);
    heal_and_check(&mut world);
}

#[test]
fn a_removed_replica_does_not_come_back() {
    let mut world = World::with_group(3, 20, Config::default());
    put_and_wait(&mut world, 1);
    world.send_event(3, Event::Remove { group: GROUP, added_at: 0 });
    world.send_event(3, Event::Remove { group: GROUP, added_at: 0 });
    world.run(SECOND);
    assert_eq!(world.removed, [(3, GROUP, true)], "reported only after the log has synced it");
    world.send_event(3, Event::Remove { group: GROUP, added_at: 0 });
    world.run(SECOND);
    assert_eq!(world.removed, [(3, GROUP, true); 2], "a repeated request is answered again");
    assert!(world.status(3, GROUP).is_none());
    assert!(world.nodes[&3].disk.recover(GROUP).is_none(), "the log has the tombstone");
    let spec = world.nodes[&3].specs[&GROUP].clone();
    world.node(3).create(&spec);
    world.run(SECOND);
    assert!(world.status(3, GROUP).is_none());
    assert_eq!(world.faults.len(), 1);
    put_and_wait(&mut world, 2);
}

#[test]
fn requests_evaluated_while_the_data_was_replaced_are_withdrawn() {
    let mut world = World::with_group(3, 21, Config::default());
    put_and_wait(&mut world, 1);
    let withdrawn = [
        world.submit(1, GROUP, Request::Put { key: 2, value: 5 }),
        world.submit(1, GROUP, Request::PutIf { key: 2, expected: 5, value: 6 }),
        world.submit(1, GROUP, Request::ReplaceData),
    ];
    let token = world.submit(1, GROUP, Request::PutIf { key: 2, expected: 0, value: 7 });
    for token in withdrawn {
        await_result(&mut world, token, &OpResult::Refused(Refusal::Throttled));
    }
    await_result(&mut world, token, &OpResult::Done);
    heal_and_check(&mut world);
}

#[test]
fn reads_and_writes_are_blocked_while_the_data_is_incomplete() {
    let mut world = World::with_group(3, 22, Config::default());
    put_and_wait(&mut world, 1);
    await_lease(&mut world, 1);
    let view = world.nodes[&1].views[&GROUP].clone();
    view.replace_data(0);
    let clock = world.nodes[&1].clock(world.now);
    assert!(view.begin(clock).is_none() && view.begin_unleased().is_none());
    let token = put(&mut world, 1, 2);
    world.run(500 * MS);
    assert_eq!(world.history.result(token), None, "the write waits for the data");
    view.data_restored();
    await_result(&mut world, token, &OpResult::Done);
    heal_and_check(&mut world);
}

/// A replica that was restarted may get reports of the applier for its earlier instance.
#[test]
fn late_reports_of_the_applier_are_ignored() {
    let mut world = World::with_group(3, 23, Config::default());
    put_and_wait(&mut world, 1);
    for id in world.ids() {
        let applied = world.status(id, GROUP).expect("the replica exists").applied;
        for index in [0, applied - 1, applied + 1, 10_000] {
            world.send_event(id, Event::Applied { group: GROUP, index });
            world.send_event(id, Event::Durable { group: GROUP, index });
        }
    }
    put_and_wait(&mut world, 2);
    heal_and_check(&mut world);
}
