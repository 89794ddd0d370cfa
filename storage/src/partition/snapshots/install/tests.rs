use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::engine::Engine;
use crate::engine::memory::MemoryEngine;
use crate::error::Error;
use crate::machine::{Applier, Committed};
use crate::partition::testing::*;
use crate::partition::{PartitionSpec, checksum, get};

fn leader_with_items(engine: Arc<MemoryEngine>) -> Leader {
    let mut leader = Leader::new(engine, &spec());
    leader.propose_each((0..12).map(|s| put(&format!("artist {s}"), s, s)));
    leader.apply_all();
    leader
}

/// Takes a snapshot while the leader keeps writing between its chunks.
fn frames_during_writes(leader: &mut Leader) -> Vec<Bytes> {
    let mut writer = leader.applier.begin_snapshot(1).unwrap();
    let mut frames = vec![writer.header().encode()];
    for round in 0.. {
        let Some(chunk) = writer.next_chunk(200).unwrap() else { break };
        frames.push(chunk);
        let (s, t) = (round % 12, (round + 7) % 12);
        leader.propose_each([
            add(&format!("artist {s}"), s, 100),
            put(&format!("new {round}"), 1, round),
        ]);
        if leader.evaluate(delete(&format!("artist {t}"), t)).0.is_ok() {
            leader.propose();
        }
        leader.apply_all();
    }
    frames.push(writer.finish(&leader.applier).unwrap());
    frames
}

#[test]
fn a_snapshot_taken_during_writes_and_the_log_after_it_result_in_the_same_replica() {
    for engine in engines() {
        let mut leader = leader_with_items(engine);
        let frames = frames_during_writes(&mut leader);
        for target in engines() {
            let mut applier = join(&target, &spec());
            install(&mut applier, &frames).unwrap();
            let mark = applier.mark().unwrap();
            assert!(mark.index < leader.applier.mark().unwrap().index);
            let rest = leader.after(mark.index).to_vec();
            for entry in &rest {
                applier.apply(std::slice::from_ref(entry)).unwrap();
            }
            let items = |engine: &MemoryEngine| pairs(engine, &spec().items());
            assert_eq!(items(&target), items(&leader.engine));
            let sum = |engine: &MemoryEngine| checksum(engine, &spec()).unwrap();
            assert_eq!(sum(&target), sum(&leader.engine));
            assert!(sum(&target).is_some_and(|sum| sum.counted == sum.recorded));
            assert_eq!(applier.mark(), leader.applier.mark());
        }
    }
}

#[test]
fn reads_are_blocked_until_the_snapshots_end_index_is_applied() {
    let mut leader = leader_with_items(Arc::new(MemoryEngine::without_snapshots()));
    let frames = frames_during_writes(&mut leader);
    let engine = Arc::<MemoryEngine>::default();
    let mut applier = create_replica(&engine, &spec());
    let generation = applier.data_generation();
    let before = generation.note().unwrap();
    install(&mut applier, &frames).unwrap();
    assert!(!generation.holds(before));
    assert_eq!(generation.note(), None);
    assert_eq!(checksum(engine.as_ref(), &spec()), Ok(None));
    // Reads stay blocked after a restart.
    assert_eq!(open(&engine, &spec()).data_generation().note(), None);
    let end = leader.applier.mark().unwrap().index;
    let rest = leader.after(applier.mark().unwrap().index).to_vec();
    for entry in &rest {
        assert_eq!(generation.note(), None);
        applier.apply(std::slice::from_ref(entry)).unwrap();
    }
    assert_eq!(applier.mark().unwrap().index, end);
    let ticket = generation.note().unwrap();
    assert!(generation.holds(ticket) && !generation.holds(before));
}

#[test]
fn an_installation_removes_the_old_data() {
    let leader = leader_with_items(Arc::default());
    let frames = frames(&leader.applier, 1, 300);
    let mut stale = Leader::on_memory();
    stale.propose_each((0..9).map(|s| put("stale", s, s)));
    stale.apply_all();
    install(&mut stale.applier, &frames).unwrap();
    assert_eq!(
        pairs(stale.engine.as_ref(), &spec().items()),
        pairs(leader.engine.as_ref(), &spec().items())
    );
    assert_eq!(stale.applier.record().unwrap().counters, leader.applier.record().unwrap().counters);
}

#[test]
fn the_steps_must_be_in_order() {
    let leader = leader_with_items(Arc::default());
    let frames = frames(&leader.applier, 1, 300);
    let engine = Arc::<MemoryEngine>::default();
    let mut applier = join(&engine, &spec());
    assert!(applier.clear_some(1).is_err());
    assert!(applier.install_chunk(&frames[1]).is_err());
    assert!(applier.finish_install(frames.last().unwrap()).is_err());
    applier.begin_install(&frames[0]).unwrap();
    assert!(applier.install_chunk(&frames[1]).is_err());
    let entry = Committed { index: 1, term: 1, data: Bytes::new() };
    assert!(applier.apply(std::slice::from_ref(&entry)).is_err());
    assert!(applier.clear_some(1).unwrap());
    applier.install_chunk(&frames[1]).unwrap();
    assert!(applier.finish_install(frames.last().unwrap()).is_err());
    assert_eq!(applier.mark().unwrap(), AppliedMark::default());
    // The installation starts again from the beginning.
    install(&mut applier, &frames).unwrap();
    assert_eq!(applier.mark(), leader.applier.mark());
}

#[test]
fn a_snapshot_of_another_partition_or_with_older_data_is_refused() {
    let mut leader = leader_with_items(Arc::default());
    let old = frames(&leader.applier, 1, 300);
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    let before = everything(leader.engine.as_ref());
    assert!(leader.applier.begin_install(&old[0]).is_err());
    assert_eq!(everything(leader.engine.as_ref()), before);
    assert!(leader.applier.data_generation().note().is_some());
    for other in [
        PartitionSpec { generation: 4, ..spec() },
        PartitionSpec { hash_end: 4, ..spec() },
        PartitionSpec { table_id: 8, ..spec() },
        PartitionSpec { group: crate::machine::GroupId(2), ..spec() },
    ] {
        assert!(join(&Arc::default(), &other).begin_install(&old[0]).is_err());
    }
}

#[test]
fn the_ranges_of_other_replicas_are_not_touched() {
    let leader = leader_with_items(Arc::default());
    let frames = frames(&leader.applier, 1, 300);
    let engine = Arc::<MemoryEngine>::default();
    let other = PartitionSpec { group: crate::machine::GroupId(2), table_id: 8, ..spec() };
    let mut neighbour = Leader::new(Arc::clone(&engine), &other);
    neighbour.propose_each([put("a", 1, 1)]);
    neighbour.apply_all();
    install(&mut join(&engine, &spec()), &frames).unwrap();
    assert_eq!(get(engine.as_ref(), &other, &key("a", 1)), Ok(Some(item("a", 1, 1))));
}

#[test]
fn a_lost_step_stops_the_installation() {
    let leader = leader_with_items(Arc::default());
    let frames = frames(&leader.applier, 1, 300);
    assert!(frames.len() > 4);
    let engine = Arc::<MemoryEngine>::default();
    let mut applier = join(&engine, &spec());
    applier.begin_install(&frames[0]).unwrap();
    while !applier.clear_some(5).unwrap() {}
    applier.install_chunk(&frames[1]).unwrap();
    // A fault of another replica makes the engine reopen.
    engine.fail_next_write(Error::Engine("test".into()), 1);
    engine.write(&Batch::default()).unwrap_err();
    engine.reopen().unwrap();
    assert!(applier.install_chunk(&frames[2]).is_err());
    assert!(applier.install_chunk(&frames[2]).is_err());
    install(&mut applier, &frames).unwrap();
    assert_eq!(applier.mark(), leader.applier.mark());
}

#[test]
fn cleared_ranges_are_not_read_again() {
    let leader = leader_with_items(Arc::default());
    let frames = frames(&leader.applier, 1, 300);
    let mut stale = Leader::on_memory();
    stale.propose_each((0..9).map(|s| put("stale", s, s)));
    let first = pairs(leader.engine.as_ref(), &spec().items())[0].clone();
    stale.apply_all();
    stale.applier.begin_install(&frames[0]).unwrap();
    assert!(!stale.applier.clear_some(4).unwrap());
    // Puts a key into the part that is already cleared. It survives only if later steps do not scan
    // that part again.
    let mut batch = Batch::default();
    batch.put(spec().items().start, first.1);
    stale.engine.write(&batch).unwrap();
    while !stale.applier.clear_some(4).unwrap() {}
    assert_eq!(pairs(stale.engine.as_ref(), &spec().items()).len(), 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// After a crash at any step of an installation, the replica has its old data, has the
    /// snapshot's data, or waits for a snapshot. Repeating the installation succeeds.
    #[test]
    fn an_interrupted_installation_is_repeated(steps in 0..12usize, draw in any::<u64>()) {
        let leader = leader_with_items(Arc::default());
        let frames = frames(&leader.applier, 1, 200);
        let mut stale = Leader::on_memory();
        stale.propose_each((0..9).map(|s| put("stale", s, s)));
        stale.apply_all();
        stale.engine.flush().unwrap();
        let before = everything(stale.engine.as_ref());
        let mut left = steps;
        let _: crate::Result<()> = (|| {
            let mut step = || {
                let continues = left > 0;
                left = left.saturating_sub(1);
                if continues { Ok(()) } else { Err(Error::Engine("the process ends here".into())) }
            };
            step()?;
            stale.applier.begin_install(&frames[0])?;
            step()?;
            while !stale.applier.clear_some(4)? { step()?; }
            for chunk in &frames[1..frames.len() - 1] {
                step()?;
                stale.applier.install_chunk(chunk)?;
            }
            step()?;
            stale.applier.finish_install(frames.last().unwrap())?;
            Ok(())
        })();
        stale.engine.crash(draw);
        let mut applier = open(&stale.engine, &spec());
        let mark = applier.mark().unwrap();
        let readable = applier.data_generation().note().is_some();
        if mark == leader.applier.mark().unwrap() {
            prop_assert!(readable);
        } else if mark.index > 0 {
            prop_assert_eq!(everything(stale.engine.as_ref()), before);
            install(&mut applier, &frames).unwrap();
        } else {
            prop_assert!(!readable);
            install(&mut applier, &frames).unwrap();
        }
        prop_assert_eq!(
            pairs(stale.engine.as_ref(), &spec().items()),
            pairs(leader.engine.as_ref(), &spec().items())
        );
        prop_assert!(applier.data_generation().note().is_some());
    }
}
