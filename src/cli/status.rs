//! `stator status`: prints the cluster's state as reported by one node. If no node can report it,
//! lists which nodes are running.
//!
//! If the catalog has no leader, no request can be served. The exit code is 3 then, whatever else
//! is printed.

mod backups;
mod security;

use std::collections::BTreeMap;

use futures::future::join_all;
use serde_json::json;
use stator_proto::v1::{DescribeClusterResponse, Liveness, PartitionDescription};
use stator_server::advice::{counted, findings, partition_name, region_lags};

use super::copies;
use super::endpoints::{Connection, Endpoints};
use super::node::{address, liveness, node_rows, state, url};
use super::output::{Failure, Format, Output, note, print, print_columns};

/// The minimum lag, in log entries, for listing a replica as lagging. A small lag is normal,
/// because followers learn of a commit only with the next message.
const LAG_MIN: u64 = 100;

/// Show the nodes of the cluster, the copies of each table, and partitions with problems
#[derive(Debug, clap::Args)]
pub(crate) struct Status {
    /// Exit with 5 if the catalog or a table has fewer copies than it should, or cannot be restored
    /// as far as it should
    #[arg(long)]
    check: bool,

    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

const NO_CATALOG: &str = "the catalog of tables has no leader, so the cluster cannot serve requests: too few nodes may be running";

/// The answer of one endpoint.
struct EndpointAnswer {
    endpoint: String,
    answer: Result<DescribeClusterResponse, stator_client::Error>,
}

impl EndpointAnswer {
    /// Describes the endpoint's state: its node id, unreachable, or running but unable to describe
    /// the cluster.
    fn state(&self) -> String {
        match &self.answer {
            Ok(answer) => format!("node {}", answer.answering_node_id),
            Err(error) if error.message().contains("TLS handshake") => {
                format!("cannot be reached: {}", error.message())
            }
            Err(error) if error.is_unreachable() => "cannot be reached".to_owned(),
            Err(error) => format!("is running, but does not know the cluster: {}", error.message()),
        }
    }

    fn json(&self) -> serde_json::Value {
        let answer = self.answer.as_ref();
        let reached = !answer.is_err_and(stator_client::Error::is_unreachable);
        json!({
            "endpoint": self.endpoint,
            "reached": reached,
            "error": self.answer.as_ref().err().map(ToString::to_string),
        })
    }
}

pub(crate) async fn run(status: Status) -> Result<(), Failure> {
    let connection = status.endpoints.connect()?;
    let is_json = status.output.json(Format::Text);
    // Query each endpoint separately: if none of them knows the cluster, it still helps to know
    // which are running.
    let polled =
        connection.endpoints.iter().map(|endpoint| poll_endpoint(&connection, endpoint.clone()));
    let polled = join_all(polled).await;
    let polled_json: Vec<_> = polled.iter().map(EndpointAnswer::json).collect();
    let answers = || polled.iter().filter_map(|polled| polled.answer.as_ref().ok());
    // With `--check`, prefer an answer that has replica counts. During an upgrade, older nodes do
    // not report them.
    let counted =
        answers().find(|it| status.check && copies::require_complete(it.copies.as_ref()).is_ok());
    let founded = answers().find(|it| !it.cluster_id.is_empty());
    if let Some(cluster) = counted.or(founded).or_else(|| answers().next()) {
        if let Some(why) = founding(cluster) {
            if is_json {
                json(cluster, &polled_json)?;
            }
            return Err(Failure::unavailable(why));
        }
        for silent in polled.iter().filter(|polled| polled.answer.is_err()) {
            note(format_args!("{} {}", silent.endpoint, silent.state()));
        }
        let printed =
            if is_json { json(cluster, &polled_json) } else { text(cluster, status.output) };
        let health = match cluster.catalog_leader_node_id {
            Some(_) if status.check => {
                copies::check(cluster.copies.as_ref()).and(backups::check(cluster))
            }
            Some(_) => Ok(()),
            None => Err(Failure::unavailable(NO_CATALOG)),
        };
        // With `--check`, a health error takes priority over a print error, because a broken pipe
        // would exit with 0.
        return if status.check { health.and(printed) } else { printed.and(health) };
    }
    let reached =
        |polled: &&EndpointAnswer| polled.answer.as_ref().is_err_and(|why| !why.is_unreachable());
    let some = polled.iter().find(reached).or_else(|| polled.first());
    let error = some.and_then(|polled| polled.answer.as_ref().err());
    match error {
        Some(error) if error.is_unavailable() && !error.is_unreachable() => {
            if is_json {
                print(json!({ "asked": polled_json }))?;
            } else {
                let heads = ["ENDPOINT", "STATE"].map(str::to_owned);
                let rows = polled.iter().map(|polled| [polled.endpoint.clone(), polled.state()]);
                print_columns(&std::iter::once(heads).chain(rows).collect::<Vec<_>>())?;
            }
            Err(Failure::unavailable(NO_CATALOG))
        }
        Some(error) => Err(connection.failure(error.clone())),
        None => Err(Failure::usage("no endpoints are given")),
    }
}

/// Says what the founders wait for, if they have not created the cluster yet.
fn founding(cluster: &DescribeClusterResponse) -> Option<String> {
    if !cluster.cluster_id.is_empty() || cluster.catalog_leader_node_id.is_some() {
        return None;
    }
    let missing = cluster.nodes.iter().filter(|node| node.liveness() != Liveness::Alive);
    let missing: Vec<_> = missing.map(|node| address(&node.endpoint)).collect();
    Some(match missing.join(", ") {
        none if none.is_empty() => "the founders are creating the cluster: try again".to_owned(),
        missing => {
            format!("the cluster starts when all founders are connected: waiting for {missing}")
        }
    })
}

/// Requests the cluster's description from one endpoint.
async fn poll_endpoint(connection: &Connection, endpoint: String) -> EndpointAnswer {
    let answer = connection.describe_cluster_at(&endpoint).await;
    EndpointAnswer { endpoint, answer: answer.map_err(Into::into) }
}

fn json(cluster: &DescribeClusterResponse, polled: &[serde_json::Value]) -> Result<(), Failure> {
    let nodes = cluster.nodes.iter().map(|node| {
        json!({
            "node": node.node_id,
            "endpoint": url(node),
            "zone": (!node.zone.is_empty()).then_some(&node.zone),
            "version": node.version,
            "state": state(node.state()),
            "liveness": liveness(node.liveness()),
            "silent_ms": node.silent_ms,
            "partitions_led": node.partitions_led,
            "replicas": node.replicas,
            "slow_disk": node.slow_disk,
            "disk_full": node.disk_full,
            "rebuilding": node.is_rebuilding,
            "old_locks": node.transactions.map(|it| it.old_locks),
            "transaction_conflicts": node.transactions.map(|it| it.conflicts),
            "transaction_aborts": node.transactions.map(|it| it.aborts),
            "log_sync_us": (node.log_sync_us > 0).then_some(node.log_sync_us),
            "clock_ahead_ms": node.clock_ahead_ms,
            "security": node.security.as_ref().map(security::to_json),
            "lost_audit_lines": node.lost_audit_lines,
            "unreachable_regions": node.unreachable_regions,
            "trace_problem": node.trace_problem,
        })
    });
    let counted = cluster.copies.as_ref();
    let tables = copies::require_complete(counted).ok().map(|counted| &counted.tables);
    print(json!({
        "cluster_id": cluster.cluster_id,
        "asked": polled,
        "answered_by": cluster.answering_node_id,
        "catalog_leader": cluster.catalog_leader_node_id,
        "format_version": cluster.format_version,
        "nodes": nodes.collect::<Vec<_>>(),
        "removed_nodes": cluster.removed_nodes.iter().map(|node| node.node_id).collect::<Vec<_>>(),
        "upgrade_waits_for": cluster.upgrade.as_ref().map(|it| [&it.outdated_node_ids[..], &it.silent_node_ids].concat()),
        "copies_setting": counted.map(|counted| counted.copies_setting).filter(|copies| *copies > 0),
        "clocks_disagree": cluster.clocks_disagree,
        "enforces_throughput": cluster.enforces_throughput,
        "catalog": counted.and_then(|counted| counted.catalog.as_ref()).map(copies::to_json),
        "tables": tables.map(|tables| tables.iter().map(copies::to_json).collect::<Vec<_>>()),
        "backups": cluster.backups.iter().map(backups::to_json).collect::<Vec<_>>(),
        "backup_failures": cluster.backup_failures,
        "settings_backup_problem": cluster.settings_backup_problem,
        "partition_count": cluster.partition_count,
        "partitions": cluster.partitions.iter().map(partition).collect::<Vec<_>>(),
    }))
}

fn partition(partition: &PartitionDescription) -> serde_json::Value {
    let replicas = partition.replicas.iter();
    let replicas = replicas.map(|replica| {
        json!({
            "node": replica.node_id,
            "behind": replica.behind,
            "lacking": replica.lacking,
            "suspect": replica.suspect,
        })
    });
    json!({
        "group": partition.group,
        "name": partition_name(partition),
        "table": partition.table_name,
        "leader": partition.leader_node_id,
        "differs_at": (partition.differs_at > 0).then_some(partition.differs_at),
        "replicas": replicas.collect::<Vec<_>>(),
        "being_copied_to": partition.learners.iter().map(|learner| learner.node_id).collect::<Vec<_>>(),
        "regions_behind_ms": partition
            .region_lags
            .iter()
            .map(|lag| (lag.region_name.clone(), lag.lag_ms.into()))
            .collect::<serde_json::Map<_, _>>(),
    })
}

/// Lists the lag of other regions, by table and region.
fn regions(cluster: &DescribeClusterResponse) -> Vec<[String; 3]> {
    let lag = |ms: u64| format!("{}.{:03} s", ms / 1000, ms % 1000);
    let rows = region_lags(cluster).into_iter();
    rows.map(|((table, region), ms)| [table.to_owned(), region.to_owned(), lag(ms)]).collect()
}

/// Returns a status row for a partition that has no leader or has lagging replicas. Ignores
/// replicas whose nodes do not answer, because [`silent`] counts them.
fn problem_of(partition: &PartitionDescription) -> Option<[String; 3]> {
    let behind = partition.replicas.iter().filter_map(|replica| match replica.behind {
        Some(_) if replica.lacking => Some(format!("node {} has no data yet", replica.node_id)),
        Some(entries) if entries >= LAG_MIN => {
            Some(format!("node {} by {entries}", replica.node_id))
        }
        _ => None,
    });
    let behind: Vec<String> = behind.collect();
    let is_whole = partition.leader_node_id.is_some() && behind.is_empty();
    (!is_whole).then(|| {
        let leader = partition.leader_node_id;
        [
            partition_name(partition),
            leader.map_or_else(|| "none".to_owned(), |leader| format!("node {leader}")),
            if behind.is_empty() { "-".to_owned() } else { behind.join(", ") },
        ]
    })
}

/// Counts, for each node, the replicas whose state it has not reported.
fn silent(partitions: &[PartitionDescription]) -> BTreeMap<u64, usize> {
    let mut silent = BTreeMap::new();
    let replicas = partitions.iter().flat_map(|partition| &partition.replicas);
    for replica in replicas.filter(|replica| replica.behind.is_none()) {
        *silent.entry(replica.node_id).or_default() += 1;
    }
    silent
}

fn text(cluster: &DescribeClusterResponse, output: Output) -> Result<(), Failure> {
    let leader = cluster.catalog_leader_node_id;
    let leader = leader.map_or_else(|| "no node".to_owned(), |leader| format!("node {leader}"));
    // A server for tests has no id.
    let name = format!("cluster {}", cluster.cluster_id);
    print(format_args!("{}, catalog led by {leader}", name.trim_end()))?;
    output.columns(&node_rows(cluster.nodes.iter()))?;
    copies::print_all(cluster.copies.as_ref(), output)?;
    findings(cluster, stator_machine::wall_ms()).into_iter().try_for_each(print)?;
    // Skip the partition summary: without a catalog leader, the answer lists no tables.
    if cluster.catalog_leader_node_id.is_none() {
        return Ok(());
    }
    let mut silent = silent(&cluster.partitions);
    silent.retain(|node, _| cluster.removed_nodes.iter().all(|removed| removed.node_id != *node));
    for (node, replicas) in &silent {
        print(format_args!(
            "node {node} does not answer; it has {}",
            counted(replicas, "replica")
        ))?;
    }
    let regions = regions(cluster);
    if !regions.is_empty() {
        let mut rows = vec![["TABLE", "REGION", "LAG"].map(str::to_owned)];
        rows.extend(regions);
        output.columns(&rows)?;
    }
    let rest: Vec<_> = cluster.partitions.iter().filter_map(problem_of).collect();
    let partitions = counted(cluster.partition_count, "partition");
    if rest.is_empty() {
        let behind = if silent.is_empty() { "no replica lags" } else { "no other replica lags" };
        return print(format_args!("{partitions}, all with a leader, {behind}"));
    }
    print(format_args!(
        "{partitions}. These have no leader, or a replica that lags by so many log entries:"
    ))?;
    let mut rows = vec![["PARTITION", "LEADER", "LAG"].map(str::to_owned)];
    rows.extend(rest);
    output.columns(&rows)
}
