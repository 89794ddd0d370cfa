//! The problems of the cluster: those of `stator status`, and those that only its activity shows.

use maud::{Markup, html};
use stator_proto::v1::{DescribeClusterResponse, NodeDescription};

use super::hot_keys;
use crate::advice::{self, Finding, Level, counted};
use crate::console::format::{duration, with_commands};
use crate::console::snapshot::Snapshot;
use crate::console::visit::Visit;

/// A disk is slow if its syncs take this long, and this many times as long as another node's. Nodes
/// decide that themselves only while two others answer.
const SLOW_SYNC_US: u64 = 25_000;
const TIMES_SLOWER: u64 = 4;
/// An index or a region that lags by this much is a problem.
const LAG_MS: u64 = 10_000;
const SHOWN_MAX: usize = 20;

pub(super) fn has_slow_disk(cluster: &DescribeClusterResponse, node: &NodeDescription) -> bool {
    let fastest = cluster.nodes.iter().map(|it| it.log_sync_us).filter(|us| *us > 0).min();
    let bound = fastest.unwrap_or(0).saturating_mul(TIMES_SLOWER).max(SLOW_SYNC_US);
    node.slow_disk || node.log_sync_us >= bound
}

pub(super) fn list(visit: &Visit<'_>, snapshot: &Snapshot) -> Markup {
    let mut all = advice::findings(&snapshot.cluster, snapshot.now_ms);
    all.extend(of_nodes(&snapshot.cluster));
    all.extend(of_lags(snapshot));
    all.sort_by_key(|finding| finding.level);
    let hot: Vec<_> = hot_keys::problems(visit, snapshot).take(SHOWN_MAX).collect();
    html! {
        @if hot.is_empty() && all.iter().all(|finding| finding.level == Level::Info) {
            p .finding.good { "No problems: all nodes answer, and all tables have their copies." }
        }
        @for finding in all.iter().take(SHOWN_MAX) {
            p .finding.alarm[finding.level == Level::Alarm].warning[finding.level == Level::Warning] {
                (with_commands(&finding.text))
            }
        }
        @if all.len() > SHOWN_MAX { p .soft { code { "stator status" } " lists the other problems." } }
        @for problem in hot { p .finding.warning { (problem) } }
    }
}

fn of_nodes(cluster: &DescribeClusterResponse) -> Vec<Finding> {
    let slow = cluster.nodes.iter().filter(|it| !it.slow_disk && has_slow_disk(cluster, it));
    let mut all: Vec<_> = slow.map(|it| advice::slow_disk(it.node_id, it.log_sync_us)).collect();
    let counted_tables = cluster.copies.iter().flat_map(|it| it.catalog.iter().chain(&it.tables));
    let named: Vec<_> = counted_tables.flat_map(|table| &table.silent_node_ids).collect();
    let silent =
        cluster.nodes.iter().filter(|it| it.liveness() == stator_proto::v1::Liveness::Dead);
    all.extend(silent.map(|it| it.node_id).filter(|id| !named.contains(&id)).map(|id| {
        Level::Warning.of(format!(
            "node {id} is lost: start it. If it is lost for good, run `stator node remove {id}`"
        ))
    }));
    let leaderless = cluster.partitions.iter().filter(|it| it.leader_node_id.is_none()).count();
    if leaderless > 0 {
        let partitions = counted(leaderless, "partition");
        all.push(
            Level::Alarm.of(format!("no leader serves {partitions}: `stator status` lists them")),
        );
    }
    all
}

fn of_lags(snapshot: &Snapshot) -> Vec<Finding> {
    let indexes = snapshot.activity.values().flat_map(|node| &node.index_lags);
    let indexes = indexes.filter(|lag| lag.lag_ms >= LAG_MS).map(|lag| {
        let (table, index, lag) = (&lag.table_name, &lag.index_name, duration(lag.lag_ms as f64));
        format!(
            "the index {index} of {table} lags by {lag}: reduce the writes, or {}",
            advice::ADD_NODE
        )
    });
    let regions =
        advice::region_lags(&snapshot.cluster).into_iter().filter(|(_, ms)| *ms >= LAG_MS);
    let regions = regions.map(|((table, region), ms)| {
        let lag = duration(ms as f64);
        format!("region {region} lags behind {table} by {lag}: run `stator status` in that region")
    });
    indexes.chain(regions).map(|text| Level::Warning.of(text)).collect()
}
