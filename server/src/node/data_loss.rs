//! Starts a node from an old copy of its data directory, after the operator has accepted the loss of data (R35).
//!
//! The node has forgotten votes and entries that it acknowledged. Before its replicas start, it asks all other nodes how far their groups have
//! committed, and repairs its log:
//!
//! - Each shared replica moves to a term that no node has reached. So it never votes twice in a term, and a leader that counts on the forgotten entries steps down.
//! - A replica that lacks the newest committed entry continues after it, without data. It waits for a snapshot, and votes only for candidates with that entry.
//!   So the newest copy of each partition wins, even if all nodes were restored from backups of different moments.
//!
//! A partition without another replica continues from the old copy, at a much higher index: streams and feeds may have seen the lost entries (R33).
//! All steps can be repeated until the marker of the refusal is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_consensus::{Configuration, GroupId, Member, NodeId, ReplicaId};
use stator_proto::peer::v1 as wire;
use stator_replicas::Resources;
use stator_replicas::inventory::{FoundReplica, Inventory};
use stator_replicas::lifecycle::lost_quorum::skip_lost_entries;
use stator_storage::log::{GroupRecovery, HardState, Log, Mark, Record, Recovery};
use stator_storage::partition::PartitionSpec;
use tokio::time::Instant;

use super::Inner;
use super::stale::JOIN_AGAIN;
use crate::catalog::records::CATALOG_GROUP;
use crate::dir::runs::StaleMarker;
use crate::membership::roster;
use crate::peers::{CallFailure, Peers};
use crate::runtime::run_on_storage;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How often to log which nodes are missing.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// How many records are appended at once.
const RECORDS_AT_ONCE: usize = 1024;

/// The state of a node's replicas at its start. A node reports this for replicas that do not run yet.
#[derive(Default)]
pub(crate) struct StoredLogs(BTreeMap<GroupId, StoredLog>);

struct StoredLog {
    term: u64,
    commit: u64,
    configuration: Option<Arc<Configuration>>,
}

impl StoredLogs {
    pub(super) fn of(recovery: &Recovery, inventory: &Inventory) -> Self {
        let in_use = recovery.groups.iter().filter(|(_, log)| !log.tombstone);
        let logs = in_use.map(|(group, log)| {
            let commit = log.hard_state.commit.min(log.last_index()).max(log.mark.index);
            let term = log.terms.last().copied().unwrap_or(log.mark.term).max(log.hard_state.term);
            (*group, StoredLog { term, commit, configuration: None })
        });
        let mut logs: BTreeMap<_, _> = logs.collect();
        for found in &inventory.start {
            let Some(log) = logs.get_mut(&found.spec.group) else { continue };
            log.commit = log.commit.max(found.recovered.applied.0);
            let first = || Arc::new(found.spec.first_configuration());
            log.configuration = Some(found.recovered.configuration.clone().unwrap_or_else(first));
        }
        Self(logs)
    }
}

/// Describes this node's logs for `caller`.
pub(crate) async fn describe_logs(node: &Inner, caller: NodeId) -> wire::DescribeLogsResponse {
    let (log, replicas) = (&node.resources.log, &node.resources.replicas);
    let report = node.status.report_here(&[], node.config.newest_format).await;
    let running: BTreeMap<_, _> = report.groups.iter().map(|it| (GroupId(it.group), it)).collect();
    let stored = &node.stored_logs.0;
    let groups = running.keys().chain(stored.keys().filter(|group| !running.contains_key(group)));
    let groups = groups.filter_map(|group| {
        let (now, start) = (running.get(group), stored.get(group));
        let committed = [
            now.map(|it| it.commit_index),
            now.map(|it| it.applied_index),
            start.map(|it| it.commit),
            log.mark(*group).map(|mark| mark.index),
        ];
        let with_term = |index| Some((index, log.term(*group, index)?));
        let (commit_index, commit_term) =
            committed.into_iter().flatten().filter_map(with_term).max()?;
        let configuration = replicas.get(*group).map(|replica| replica.configuration());
        let configuration = configuration.or_else(|| start?.configuration.clone());
        Some(wire::GroupLog {
            group: group.0,
            term: now.map(|it| it.term).max(start.map(|it| it.term)).unwrap_or(0),
            commit_index,
            commit_term,
            caller_replica_id: configuration
                .and_then(|it| it.on(caller))
                .map_or(0, |(it, _)| it.replica.0),
        })
    });
    let known = node.peers.as_ref().and_then(|peers| peers.runs.of(caller));
    wire::DescribeLogsResponse {
        groups: groups.collect(),
        caller_run_number: known.map_or(0, |known| known.run.number),
    }
}

/// Repairs the log, makes the other nodes accept this one, and returns the replicas to start. Waits until all other nodes answer.
///
/// # Errors
/// This node was removed, its log conflicts with that of another node, or the disk failed.
pub(super) async fn accept(
    node: &Inner,
    marker: &StaleMarker,
    mut recovery: Recovery,
    inventory: &Inventory,
) -> Result<Inventory, String> {
    let peers = node.peers.clone().ok_or("this node has no peers")?;
    let answers = ask_all(node, &peers).await?;
    let witness = NodeId(marker.refused_by);
    if !peers.nodes().contains(&witness) && !peers.is_removed(witness) {
        return Err(format!(
            "cannot accept the loss of data: the data directory was copied before node {witness} joined; {JOIN_AGAIN}"
        ));
    }
    let last_run = answers.iter().map(|answer| answer.caller_run_number).max().unwrap_or(0);
    let only_copies = only_copies(node, inventory, &answers);
    let logs = answers.into_iter().flat_map(|answer| answer.groups);
    let Repairs { records, missing_groups } = plan(node, &mut recovery, inventory, logs)?;
    let (dir, runs) = (node.config.data_dir.clone(), peers.clone());
    on_storage(node, move |_| runs.runs.start_over(&dir, last_run, &missing_groups)).await?;
    for batch in records.chunks(RECORDS_AT_ONCE) {
        append(&node.resources.log, batch).await?;
    }
    let repaired = move |it: &Resources| {
        for spec in only_copies {
            let own = Member { replica: ReplicaId(spec.replica), node: it.own };
            skip_lost_entries(&it.engine, &it.log, Arc::new(spec), own)?;
        }
        Inventory::take(it.engine.as_ref(), &recovery)
    };
    let inventory = on_storage(node, repaired).await?;
    let dir = node.config.data_dir.clone();
    on_storage(node, move |_| StaleMarker::delete(&dir)).await?;
    tracing::warn!(
        replicas_behind = records.iter().filter(|it| matches!(it, Record::Reset { .. })).count(),
        "accepted the loss of data: partitions without another replica continue from the old copy"
    );
    Ok(inventory)
}

/// Reads the logs of all other nodes, including those that joined after the copy was made.
async fn ask_all(node: &Inner, peers: &Peers) -> Result<Vec<wire::DescribeLogsResponse>, String> {
    let ask = async |other| {
        let members = peers.describe_members(other, CALL_TIMEOUT).await?;
        node.membership.merge_roster(roster::from_wire(members));
        peers.describe_logs(other, CALL_TIMEOUT).await
    };
    let mut logged: Option<Instant> = None;
    loop {
        let others = peers.nodes();
        let answers = join_all(others.iter().map(|other| ask(*other))).await;
        if node.state.has_failed() || peers.is_removed(node.id()) {
            return Err(format!("node {} was removed from its cluster: {JOIN_AGAIN}", node.id()));
        }
        match answers.into_iter().collect::<Result<Vec<_>, CallFailure>>() {
            Ok(answers) if others == peers.nodes() => return Ok(answers),
            Err(why) if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) => {
                logged = Some(Instant::now());
                tracing::warn!(%why, "waiting for all other nodes before the loss of data is accepted");
            }
            _ => {}
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// The complete replicas of tables that are the only voters of their groups, and that no other node has.
fn only_copies(
    node: &Inner,
    inventory: &Inventory,
    answers: &[wire::DescribeLogsResponse],
) -> Vec<PartitionSpec> {
    let shared: BTreeSet<u64> =
        answers.iter().flat_map(|it| &it.groups).map(|log| log.group).collect();
    let only = inventory.start.iter().filter(|FoundReplica { spec, recovered, .. }| {
        let configuration =
            node.stored_logs.0.get(&spec.group).and_then(|it| it.configuration.as_ref());
        configuration.is_some_and(|it| it.is_only_voter(ReplicaId(spec.replica)))
            && recovered.applied.0 >= recovered.mark.0
            && spec.group != CATALOG_GROUP
            && !shared.contains(&spec.group.0)
    });
    only.map(|found| found.spec.clone()).collect()
}

/// The changes to the log.
#[derive(Default)]
struct Repairs {
    records: Vec<Record>,
    /// The groups that this node joined after the copy was made.
    missing_groups: Vec<u64>,
}

/// Decides the repairs from the logs of the other nodes, and applies them to `recovery`.
fn plan(
    node: &Inner,
    recovery: &mut Recovery,
    inventory: &Inventory,
    logs: impl Iterator<Item = wire::GroupLog>,
) -> Result<Repairs, String> {
    let mut by_group = BTreeMap::<_, Vec<_>>::new();
    logs.for_each(|log| by_group.entry(GroupId(log.group)).or_default().push(log));
    let mut repairs = Repairs::default();
    for (group, others) in by_group {
        let Some(newest) = others.iter().max_by_key(|log| log.commit_index) else { continue };
        let mark = Mark { index: newest.commit_index, term: newest.commit_term };
        let own = node.stored_logs.0.get(&group);
        let own_term = |index| node.resources.log.term(group, index);
        let has_entry = match own {
            Some(own) if others.iter().any(|other| conflicts(own.commit, own_term, other)) => {
                return Err(format!(
                    "cannot accept the loss of data: this node has committed other writes than the other nodes in group {}; {JOIN_AGAIN}",
                    group.0
                ));
            }
            Some(own) => own.commit >= mark.index || own_term(mark.index) == Some(mark.term),
            None => {
                let added_at = ReplicaId(newest.caller_replica_id).added_at();
                let is_removed =
                    recovery.groups.get(&group).is_some_and(|it| it.added_at >= added_at);
                let is_deleting = inventory.delete.iter().any(|it| it.group() == group);
                if newest.caller_replica_id == 0 || is_removed || is_deleting {
                    continue;
                }
                repairs.missing_groups.push(group.0);
                repairs.records.extend((added_at > 0).then_some(Record::Added { group, added_at }));
                recovery.groups.insert(group, GroupRecovery { added_at, ..Default::default() });
                false
            }
        };
        let log = recovery.groups.entry(group).or_default();
        if !has_entry {
            (log.mark, log.terms, log.configurations) = (mark, Vec::new(), Vec::new());
            repairs.records.push(Record::Reset { group, mark });
        }
        let terms = others.iter().map(|log| log.term).chain(own.map(|own| own.term));
        let term = terms.fold(mark.term, u64::max).saturating_add(1);
        log.hard_state = HardState { term, vote: 0, ..log.hard_state };
        repairs.records.push(Record::HardState { group, state: log.hard_state });
    }
    Ok(repairs)
}

/// Whether a log that is committed up to `commit`, and has the terms `term_of`, contradicts the committed entry of another replica.
fn conflicts(commit: u64, term_of: impl Fn(u64) -> Option<u64>, other: &wire::GroupLog) -> bool {
    match other.commit_index <= commit {
        true => term_of(other.commit_index).is_some_and(|term| term != other.commit_term),
        false => term_of(commit).is_some_and(|term| term > other.commit_term),
    }
}

/// Appends records, and waits until they are synced.
async fn append(log: &Log, records: &[Record]) -> Result<(), String> {
    let (done, synced) = tokio::sync::oneshot::channel();
    let staged = log.append(records, move |result| drop(done.send(result)));
    staged.map_err(|error| error.to_string())?;
    synced.await.map_err(|_| "the log has stopped")?.map_err(|error| error.to_string())
}

async fn on_storage<T: Send + 'static, E: ToString + Send + 'static>(
    node: &Inner,
    work: impl FnOnce(&Resources) -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let done = run_on_storage(&node.resources, work).await;
    done.map_err(|_| "an internal error occurred, see the log")?.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_entries_of_two_histories_conflict() {
        let term_of =
            |index| [None, Some(5), Some(6), Some(6)].get(index as usize).copied().flatten();
        let conflicts_with = |commit_index, commit_term| {
            conflicts(
                2,
                term_of,
                &wire::GroupLog { commit_index, commit_term, ..Default::default() },
            )
        };
        assert!(conflicts_with(2, 5) && conflicts_with(1, 4) && conflicts_with(9, 5));
        // Entry 0 is truncated, and entry 3 is not committed.
        assert!(
            ![(0, 1), (1, 5), (2, 6), (3, 7), (9, 6)]
                .iter()
                .any(|(at, term)| conflicts_with(*at, *term))
        );
    }
}
