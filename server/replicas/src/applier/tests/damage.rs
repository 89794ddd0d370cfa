//! An engine that fails whenever it compacts a damaged file.

use stator_storage::key::EngineKey;

use super::*;
use crate::comparison::Compared;
use crate::registry::Replica;

fn damage(fixture: &Fixture) {
    let near = EngineKey::Settings { group: GROUP }.encode();
    let message = "a block is not what was written".to_owned();
    let damage = Damage { file: "engine/data/tables/7".into(), near, message };
    *fixture.engine.script.damage.lock() = Some(damage);
}

/// Adds a replica whose partition has other members.
fn share(fixture: &Fixture) -> Arc<PartitionSpec> {
    let spec = spec(2);
    assert!(spec.members.len() > 1);
    let applier = PartitionApplier::open(fixture.engine.clone(), spec.clone()).expect("opens");
    fixture.replicas.insert(Arc::new(Replica {
        spec: spec.clone(),
        view: Arc::new(ReplicaView::default()),
        data: applier.data_generation(),
        host: mailbox(1).0,
        compared: Compared::default(),
        deferred: Default::default(),
        calls: Default::default(),
        feeds: Default::default(),
        locks: Arc::default(),
    }));
    spec
}

/// Applies two entries. The engine fails each time, and has a damaged file.
fn fail_twice(fixture: &mut Fixture) {
    damage(fixture);
    append(&fixture.log, &[entry(11), entry(12)]);
    fixture.fail_next(Fails::Before);
    fixture.apply(11);
    // The files are not checked after a single failure.
    fixture.await_applied(11);
    assert_eq!(fixture.reopened(), 1);
    fixture.fail_next(Fails::Before);
    fixture.apply(12);
}

#[test]
fn a_damaged_file_ends_a_node_whose_data_others_have() {
    let mut fixture = Fixture::start(true);
    let spec = share(&fixture);
    fail_twice(&mut fixture);
    let why = fixture.end();
    let partition = format!("partition {}", spec.name());
    for part in
        ["engine/data/tables/7", &partition, "is not what was written", "start the node again"]
    {
        assert!(why.contains(part), "{part}: {why}");
    }
}

#[test]
fn damage_that_keeps_the_engine_from_being_replayed_is_named() {
    for (is_shared, end) in [(true, "start the node again"), (false, "no other node has the data")]
    {
        let mut fixture = Fixture::start(true);
        if is_shared {
            share(&fixture);
        }
        damage(&fixture);
        fixture.engine.flush().expect("flushed");
        append(&fixture.log, &[entry(11), entry(12)]);
        fixture.apply(11);
        fixture.await_applied(11);
        // Every write fails, including the replay of the entry that the engine had not flushed.
        *fixture.engine.script.each.lock() = vec![1];
        fixture.engine.script.written.store(0, Ordering::SeqCst);
        fixture.apply(12);
        let why = fixture.end();
        assert!(why.contains("engine/data/tables/7") && why.contains(end), "{why}");
    }
}

#[test]
fn a_node_alone_with_a_damaged_file_refuses_writes_and_goes_on() {
    let room = Arc::new(DiskSpace::new(None, 0, Arc::new(RealClock)));
    let mut fixture = Fixture::start_in(room.clone(), true, None);
    fail_twice(&mut fixture);
    fixture.await_applied(12);
    let why = room.refusal().expect("writes are refused");
    assert!(why.contains("engine/data/tables/7") && why.contains("stator dump"), "{why}");
    assert!(fixture.ends.lock().is_empty());
    fixture.mailbox.0.close();
    fixture.thread.join().expect("the thread should not panic");
}
