//! Chooses the nodes for the replicas of a new table. Does no IO.
//!
//! The replicas of a partition are on distinct nodes, and in distinct zones if there are enough.
//! Nodes with the fewest replicas come first. A node that does not answer is chosen only if there
//! are too few others. The first replica in the list is the most likely leader, so it goes to the
//! answering node that has the fewest first replicas.
//!
//! The table's rule comes before all that: a strict zone that is down still gets its replica (R82).

use std::collections::{BTreeMap, BTreeSet};

use stator_consensus::NodeId;
use stator_storage::mutation::{Mutation, planted};

use crate::records::{PartitionRecord, TableRecord};
use crate::rules::{Rule, zone_limit};

/// A node that can get replicas, and the replicas that it already has.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub node: NodeId,
    pub zone: String,
    /// Whether the node has answered recently.
    pub answers: bool,
    pub replicas: usize,
    pub first_ranked: usize,
    /// Whether one of its replicas is the catalog's.
    pub has_catalog: bool,
}

/// Builds a candidate for each `(id, zone, answers)` in `nodes`, with the number of replicas that
/// the node has of the `catalog` and of `tables`. The catalog's first rank does not count.
pub fn candidates(
    catalog: &[PartitionRecord],
    tables: &[TableRecord],
    nodes: impl Iterator<Item = (NodeId, String, bool)>,
) -> Vec<Candidate> {
    candidates_with(catalog, &loads(tables.iter().flat_map(|table| &table.partitions)), nodes)
}

/// Like [`candidates`], for tables whose [`loads`] are known.
pub fn candidates_with(
    catalog: &[PartitionRecord],
    loads: &BTreeMap<NodeId, (usize, usize)>,
    nodes: impl Iterator<Item = (NodeId, String, bool)>,
) -> Vec<Candidate> {
    let candidates = nodes.map(|(node, zone, answers)| {
        let (replicas, first_ranked) = loads.get(&node).copied().unwrap_or_default();
        let has_catalog = catalog.iter().flat_map(|it| &it.members).any(|it| it.node == node);
        let replicas = replicas + usize::from(has_catalog);
        Candidate { node, zone, answers, replicas, first_ranked, has_catalog }
    });
    candidates.collect()
}

/// Divides the hash space into `partitions` equal ranges, and places `factor` replicas of each.
/// There are fewer replicas if there are fewer nodes.
pub fn place(
    table_id: u32,
    partitions: u32,
    factor: usize,
    candidates: Vec<Candidate>,
) -> Vec<PartitionRecord> {
    place_by(&Rule::default(), table_id, partitions, factor, candidates)
}

/// Like [`place`], for a table with a rule. `factor` is the result of `Rule::initial_copies`.
#[doc(hidden)]
pub fn place_by(
    rule: &Rule<'_>,
    table_id: u32,
    partitions: u32,
    factor: usize,
    mut candidates: Vec<Candidate>,
) -> Vec<PartitionRecord> {
    candidates.retain(|candidate| rule.admits(candidate.node));
    let nodes = (0..partitions.max(1)).map(|_| choose(rule, factor, &mut candidates));
    PartitionRecord::of_new_table(table_id, nodes.collect())
}

/// Returns the nodes of one partition, ordered by rank.
fn choose(rule: &Rule<'_>, factor: usize, candidates: &mut [Candidate]) -> Vec<NodeId> {
    candidates.sort_by_key(|candidate| (!candidate.answers, candidate.replicas, candidate.node));
    if let Some(at) = candidates.iter().position(|it| it.answers && rule.prefers(it.node)) {
        candidates[..=at].rotate_right(1);
    }
    let mut zones = BTreeSet::new();
    let mut chosen: Vec<usize> = Vec::new();
    // Choose one node per zone. A node without a zone counts as a zone of its own.
    for (index, candidate) in candidates.iter().enumerate().filter(|(_, found)| found.answers) {
        if chosen.len() < factor && (candidate.zone.is_empty() || zones.insert(&candidate.zone)) {
            chosen.push(index);
        }
    }
    // With more copies than zones, give no zone a majority while another one has room.
    for (index, candidate) in candidates.iter().enumerate().filter(|(_, found)| found.answers) {
        let beside = chosen.iter().filter(|at| candidates[**at].zone == candidate.zone);
        if chosen.len() < factor && !chosen.contains(&index) && beside.count() < zone_limit(factor)
        {
            chosen.push(index);
        }
    }
    // If there are too few zones, add the remaining nodes, responsive ones first.
    for (index, candidate) in candidates.iter().enumerate() {
        if chosen.len() < factor && !chosen.contains(&index) {
            let beside: Vec<NodeId> = chosen.iter().map(|at| candidates[*at].node).collect();
            if rule.has_room(candidate.node, &beside, factor)
                || planted(Mutation::CreatesInTakenZone)
            {
                chosen.push(index);
            }
        }
    }
    chosen.sort_by_key(|index| {
        let Candidate { answers, first_ranked, has_catalog, node, .. } = candidates[*index];
        (!answers, !rule.prefers(node), first_ranked, has_catalog, node)
    });
    if let Some(first) = chosen.first() {
        candidates[*first].first_ranked += 1;
    }
    chosen.iter().for_each(|index| candidates[*index].replicas += 1);
    chosen.into_iter().map(|index| candidates[index].node).collect()
}

/// Returns two counts per node: all its replicas, and its first-ranked replicas (the likely
/// leaders).
pub fn loads<'a>(
    partitions: impl Iterator<Item = &'a PartitionRecord>,
) -> BTreeMap<NodeId, (usize, usize)> {
    let mut loads: BTreeMap<NodeId, (usize, usize)> = BTreeMap::new();
    for partition in partitions {
        for (rank, member) in partition.members.iter().enumerate() {
            let load = loads.entry(member.node).or_default();
            load.0 += 1;
            load.1 += usize::from(rank == 0);
        }
    }
    loads
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(zones: &[&str]) -> Vec<Candidate> {
        (1..)
            .zip(zones)
            .map(|(id, zone)| Candidate {
                node: NodeId(id),
                zone: (*zone).to_owned(),
                answers: true,
                replicas: 0,
                first_ranked: 0,
                has_catalog: false,
            })
            .collect()
    }

    #[test]
    fn ranges_cover_the_hash_space_without_gaps() {
        for count in [1, 3, 4, 4096] {
            let placed = place(7, count, 3, nodes(&["", "", ""]));
            assert_eq!(placed.len(), count as usize);
            assert_eq!(placed[0].first_hash, 0);
            assert_eq!(placed.last().expect("some").last_hash, u64::MAX);
            for pair in placed.windows(2) {
                assert_eq!(pair[0].last_hash + 1, pair[1].first_hash);
            }
        }
    }

    #[test]
    fn leaders_and_replicas_spread_evenly() {
        let placed = place(7, 12, 3, nodes(&["", "", "", ""]));
        let loads = loads(placed.iter());
        assert_eq!(loads.len(), 4);
        assert!(loads.values().all(|load| *load == (9, 3)), "{loads:?}");
    }

    #[test]
    fn zones_are_kept_apart_where_they_can_be() {
        for partition in place(7, 8, 3, nodes(&["a", "a", "b", "b", "c"])) {
            let zones: BTreeSet<u64> =
                partition.members.iter().map(|member| (member.node.0 - 1) / 2).collect();
            assert_eq!(zones.len(), 3);
        }
        assert_eq!(place(7, 1, 3, nodes(&["a", "a"]))[0].members.len(), 2);
    }

    #[test]
    fn five_copies_give_none_of_three_zones_a_majority() {
        for partition in place(7, 8, 5, nodes(&["a", "a", "a", "b", "b", "c"])) {
            assert_eq!(partition.members.iter().filter(|member| member.node.0 <= 3).count(), 2);
        }
    }

    #[test]
    fn an_unresponsive_node_is_chosen_last() {
        let with_dead = |dead: u64| {
            let mut all = nodes(&["a", "a", "a", "b"]);
            all.iter_mut().for_each(|node| node.answers = node.node.0 < dead);
            place(7, 6, 3, all)
        };
        for partition in with_dead(4) {
            assert!(partition.members.iter().all(|member| member.node != NodeId(4)));
        }
        // Two nodes answer: each partition is on both, and on one of the others.
        for partition in with_dead(3) {
            let of_those = partition.members.iter().filter(|member| member.node.0 < 3);
            assert_eq!((partition.members.len(), of_those.count()), (3, 2));
            assert!(partition.members[0].node.0 < 3, "the likely leader answers");
        }
    }
}
