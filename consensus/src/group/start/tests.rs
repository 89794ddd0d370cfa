use std::ops::Range;

use stator_storage::log::LogEntry;
use stator_storage::machine::GroupId;

use super::*;
use crate::read_back::LogReader;
use crate::types::{Member, NodeId, ReplicaId};

struct NoLog;

impl LogReader for NoLog {
    fn entries(
        &self,
        _group: GroupId,
        _range: Range<u64>,
        _bytes_max: u64,
    ) -> stator_storage::Result<Vec<LogEntry>> {
        Ok(Vec::new())
    }
}

fn spec(replica: u64, members: &[u64]) -> GroupSpec {
    let member = |id: &u64| Member { replica: ReplicaId(*id), node: NodeId(*id) };
    GroupSpec {
        group: GroupId(1),
        replica: ReplicaId(replica),
        members: members.iter().map(member).collect(),
    }
}

fn start(recovered: &Recovered) -> Result<(RawNode<Store>, u64), Fault> {
    let (node, _) = raft_node(
        &Config::default(),
        &spec(1, &[1, 2, 3]),
        recovered,
        LimitedLogReader::new(Arc::new(NoLog)),
    )?;
    let committed = node.raft.raft_log.committed;
    Ok((node, committed))
}

fn recovered(commit: u64, terms: &[u64], applied: (u64, u64)) -> Recovered {
    Recovered {
        term: 6,
        vote: 2,
        commit,
        mark: (10, 5),
        terms: terms.to_vec(),
        applied,
        ..Recovered::default()
    }
}

#[test]
fn a_commit_index_below_the_applied_index_is_raised() {
    let (_, committed) =
        start(&recovered(10, &[6, 6, 6], (12, 6))).expect("a normal state after a crash");
    assert_eq!(committed, 12);
}

#[test]
fn a_commit_index_after_the_last_entry_is_lowered() {
    let (_, committed) =
        start(&recovered(99, &[6, 6, 6], (11, 6))).expect("a normal state after a crash");
    assert_eq!(committed, 13);
}

#[test]
fn a_newer_term_of_an_entry_replaces_that_of_the_hard_state() {
    let (node, _) = start(&recovered(10, &[6, 7], (10, 5))).expect("a normal state after a crash");
    assert_eq!((node.raft.term, node.raft.vote), (7, 0), "its vote in that term is unknown");
    let (node, _) = start(&recovered(10, &[6], (10, 5))).expect("a normal state after a crash");
    assert_eq!((node.raft.term, node.raft.vote), (6, 2));
}

#[test]
fn an_applied_entry_that_the_log_lacks_is_refused() {
    let start_error = |recovered| start(&recovered).err().expect("the start fails");
    assert!(start_error(recovered(10, &[6], (12, 6))).contains("entry 12 of term 6"));
    assert!(start_error(recovered(10, &[6, 6], (12, 7))).contains("entry 12 of term 7"));
}

#[test]
fn a_replica_that_lacks_its_snapshot_starts_with_its_log() {
    let (node, committed) = start(&recovered(10, &[6, 6], (8, 5))).expect("the replica starts");
    assert_eq!((node.raft.raft_log.last_index(), committed), (12, 10));
}

#[test]
fn a_commit_index_before_the_mark_is_raised() {
    // Simulates a crash after the log was reset to a snapshot, but before the new hard state was
    // written.
    for applied in [(10, 5), (0, 0)] {
        let (_, committed) =
            start(&recovered(7, &[], applied)).expect("a normal state after a crash");
        assert_eq!(committed, 10);
    }
}

#[test]
fn an_empty_replica_starts_and_has_nothing() {
    let (node, committed) = start(&Recovered::default()).expect("it waits for a snapshot");
    assert_eq!((node.raft.raft_log.last_index(), committed), (0, 0));
}

#[test]
fn a_group_without_its_own_replica_is_refused() {
    let start_error = |replica, members: &[u64]| {
        let spec = spec(replica, members);
        raft_node(
            &Config::default(),
            &spec,
            &Recovered::fresh(),
            LimitedLogReader::new(Arc::new(NoLog)),
        )
        .err()
    };
    assert!(start_error(4, &[1, 2, 3]).expect("refused").contains("not a member"));
    assert!(start_error(1, &[1, 2, 2]).expect("refused").contains("distinct"));
    assert!(start_error(0, &[0, 1]).expect("refused").contains("above zero"));
    assert!(start_error(1, &[1]).is_none());
}

/// A crash can keep the entries of a turn, and lose its hard state.
#[test]
fn a_configuration_entry_proves_that_the_previous_one_is_committed() {
    let fresh = Recovered::fresh();
    let (first, terms) = (fresh.mark.0 + 1, vec![fresh.term; 3]);
    let recovered = Recovered { terms, configuration_entries: vec![first, first + 2], ..fresh };
    assert_eq!(recovered.hard_state().commit, first);
}
