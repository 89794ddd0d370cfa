//! Spreads things evenly over nodes: replicas, or first ranks.
//!
//! Counts come first. A move needs a difference of at least two, so it lowers the sum of the
//! squared counts. A swap keeps the counts, and lowers the sum of the squared weights. So the moves
//! end.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stator_consensus::NodeId;

/// Counts within this percentage of the mean need no move.
const TOLERANCE_PERCENT: usize = 10;

/// The transfer of a replica or a first rank to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
}

/// How much a node holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Share {
    pub(super) count: usize,
    pub(super) weight: u64,
}

/// A partition, and the nodes that hold its replicas or its first rank.
pub(super) struct Holding {
    pub(super) table: u32,
    pub(super) nodes: Vec<NodeId>,
    pub(super) weight: u64,
}

/// The shares of some nodes. A partition is named by its position in the list of holdings.
pub(super) struct Shares {
    holdings: Vec<Holding>,
    shares: BTreeMap<NodeId, Share>,
}

impl Shares {
    pub(super) fn new(nodes: impl Iterator<Item = NodeId>, holdings: Vec<Holding>) -> Self {
        let mut shares =
            Self { holdings, shares: nodes.map(|it| (it, Share::default())).collect() };
        (0..shares.holdings.len()).for_each(|at| shares.count(at, true));
        shares
    }

    pub(super) fn of(&self, node: NodeId) -> Share {
        self.shares.get(&node).copied().unwrap_or_default()
    }

    /// The nodes, starting with the one that holds least.
    pub(super) fn ascending(&self) -> Vec<NodeId> {
        let mut nodes: Vec<_> = self.shares.keys().copied().collect();
        nodes.sort_by_key(|node| self.of(*node));
        nodes
    }

    /// Replaces the nodes that hold a partition.
    pub(super) fn assign(&mut self, at: usize, nodes: Vec<NodeId>) {
        self.count(at, false);
        self.holdings[at].nodes = nodes;
        self.count(at, true);
    }

    /// Counts a move as done.
    pub(super) fn apply(&mut self, at: usize, Move { from, to }: Move) {
        let nodes = self.holdings[at].nodes.iter().map(|it| if *it == from { to } else { *it });
        self.assign(at, nodes.collect());
    }

    /// Adds a partition to the shares of its nodes, or subtracts it.
    fn count(&mut self, at: usize, adds: bool) {
        let Holding { nodes, weight, .. } = &self.holdings[at];
        for node in nodes {
            let Some(Share { count, weight: sum }) = self.shares.get_mut(node) else { continue };
            (*count, *sum) = match adds {
                true => (*count + 1, sum.saturating_add(*weight)),
                false => (*count - 1, sum.saturating_sub(*weight)),
            };
        }
    }

    /// The partitions that a node holds.
    fn held_by(&self, node: NodeId) -> Vec<usize> {
        (0..self.holdings.len()).filter(|at| self.holdings[*at].nodes.contains(&node)).collect()
    }

    /// Finds the next move that evens out the counts, among those that `may_move` allows.
    pub(super) fn next_move(
        &self,
        may_move: impl Fn(usize, Move) -> bool,
    ) -> Option<(usize, Move)> {
        let nodes = self.ascending();
        let total: usize = self.shares.values().map(|share| share.count).sum();
        let is_uneven = |high: usize, low: usize| {
            high >= low + 2
                && (100 * high * nodes.len() > (100 + TOLERANCE_PERCENT) * total
                    || 100 * low * nodes.len() < (100 - TOLERANCE_PERCENT) * total)
        };
        nodes.iter().rev().find_map(|&from| {
            let held = self.held_by(from);
            let mut targets =
                nodes.iter().filter(|to| is_uneven(self.of(from).count, self.of(**to).count));
            targets.find_map(|&to| {
                let step = Move { from, to };
                let movable = held.iter().copied().filter(|at| may_move(*at, step));
                Some((self.best_to_move(movable.collect(), step)?, step))
            })
        })
    }

    /// Chooses a partition of the table that is most uneven between two nodes, with the weight that
    /// evens out their weights best.
    fn best_to_move(&self, movable: Vec<usize>, Move { from, to }: Move) -> Option<usize> {
        movable.first()?;
        let mut surplus: BTreeMap<u32, i64> = BTreeMap::new();
        for Holding { table, nodes, .. } in &self.holdings {
            *surplus.entry(*table).or_default() +=
                i64::from(nodes.contains(&from)) - i64::from(nodes.contains(&to));
        }
        let (high, low) = (self.of(from), self.of(to));
        let ideal = high.weight.saturating_sub(low.weight) / (high.count - low.count) as u64;
        movable.into_iter().min_by_key(|at| {
            let Holding { table, weight, .. } = &self.holdings[*at];
            (Reverse(surplus.get(table)), weight.abs_diff(ideal))
        })
    }

    /// Finds two opposite moves that correct a large skew: the heaviest node has half as much
    /// weight again as another, and at least `gap_min` more.
    pub(super) fn next_swap(
        &self,
        gap_min: u64,
        may_move: impl Fn(usize, Move) -> bool,
    ) -> Option<[(usize, Move); 2]> {
        let mut nodes = self.ascending();
        nodes.sort_by_key(|node| self.of(*node).weight);
        let heavy = nodes.pop()?;
        let weight = |at: usize| self.holdings[at].weight;
        nodes.into_iter().find_map(|light| {
            let gap = self.of(heavy).weight - self.of(light).weight;
            if gap < gap_min.max(self.of(heavy).weight / 3) {
                return None;
            }
            let (there, back) = (Move { from: heavy, to: light }, Move { from: light, to: heavy });
            let movable = |step: Move| {
                let may_move = &may_move;
                self.held_by(step.from).into_iter().filter(move |at| may_move(*at, step))
            };
            let small = movable(back).min_by_key(|at| weight(*at))?;
            let gain = |at: usize| weight(at).saturating_sub(weight(small));
            let useful = movable(there).filter(|at| (1..=gap / 4 * 3).contains(&gain(*at)));
            let large = useful.min_by_key(|at| gain(*at).abs_diff(gap / 2))?;
            Some([(large, there), (small, back)])
        })
    }
}
