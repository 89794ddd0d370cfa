//! Spreads replicas over zones and nodes, and then first ranks over nodes. Leaders follow the first
//! ranks.
//!
//! Nothing begins while a partition is being repaired, or while a node is missing that may come
//! back for its replicas.

use std::collections::BTreeSet;

use stator_consensus::{Change, NodeId};

use super::plan::{Planner, SLOTS_PER_NODE};
use super::shares::{Holding, Move, Shares};
use super::survey::Partition;
use crate::records::CATALOG_GROUP;

/// How many first ranks move in a pass.
const RANKS_AT_ONCE: usize = 64;
/// A smaller difference between the burdens of two nodes, in bytes, is not worth copying replicas.
const BURDEN_GAP_MIN: u64 = 1 << 30;
/// A smaller difference between the loads of two leaders' nodes, in entries per second, is not
/// worth moving leaders.
const LOAD_GAP_MIN: u64 = 500;

impl<'a> Planner<'a> {
    /// Begins moves that improve the balance.
    pub(super) fn balance(&mut self) {
        let is_replaced = |node: NodeId| {
            self.health.lost.contains(&node)
                || self.partitions.iter().all(|partition| !partition.voters.contains(&node))
        };
        if self.is_repairing || !self.health.missing().all(is_replaced) {
            return;
        }
        self.spread_over_zones();
        while self.moves.len() < SLOTS_PER_NODE {
            let next = self.shares.next_move(|at, step| self.may_even_out(at, step));
            let Some((at, step)) = next else { break };
            self.begin_move(at, step);
        }
        if self.plan.is_busy {
            return;
        }
        match self.shares.next_swap(BURDEN_GAP_MIN, |at, step| self.may_even_out(at, step)) {
            Some(swap) => swap.into_iter().for_each(|(at, step)| self.begin_move(at, step)),
            None => self.spread_first_ranks(),
        }
    }

    /// Moves replicas that share a zone with another one to a zone without any.
    fn spread_over_zones(&mut self) {
        for (at, Partition { voters, .. }) in self.partitions.iter().enumerate() {
            if self.moves.len() >= SLOTS_PER_NODE {
                return;
            }
            let crowded = voters.iter().filter(|it| self.health.is_zone_taken(**it, voters, **it));
            let Some(&from) = crowded.max_by_key(|node| self.shares.of(**node)) else { continue };
            let is_better = |to: &NodeId| {
                !self.health.is_zone_taken(*to, voters, from)
                    && self.may_move_replica(at, Move { from, to: *to })
            };
            if let Some(to) = self.shares.ascending().into_iter().find(is_better) {
                self.begin_move(at, Move { from, to });
            }
        }
    }

    /// Whether a partition is healthy and not changing.
    fn is_at_rest(&self, partition: &Partition<'a>) -> bool {
        partition.leader.is_some_and(|leader| !leader.report.differs)
            && partition.record.learners.is_empty()
            && !self.moves.contains_key(&partition.group())
            && partition.voters.iter().all(|node| partition.is_ready(self.health, *node))
    }

    /// Whether a replica can move now, without leaving its partition in fewer zones.
    fn may_move_replica(&self, at: usize, Move { from, to }: Move) -> bool {
        let partition = &self.partitions[at];
        let is_taken = |node| self.health.is_zone_taken(node, &partition.voters, from);
        !partition.voters.contains(&to)
            && (!is_taken(to) || is_taken(from))
            && self.can_take(to, partition)
            && self.is_at_rest(partition)
    }

    /// Whether a replica may move to even out the nodes. The catalog's replicas count but stay,
    /// because every table depends on them.
    fn may_even_out(&self, at: usize, step: Move) -> bool {
        self.partitions[at].group() != CATALOG_GROUP && self.may_move_replica(at, step)
    }

    /// Records a move. The next pass takes its first step.
    pub(super) fn begin_move(&mut self, at: usize, step: Move) {
        self.shares.apply(at, step);
        self.moves.insert(self.partitions[at].group(), step);
        self.plan.is_busy = true;
    }

    fn spread_first_ranks(&mut self) {
        let holdings = self.partitions.iter().map(|partition| {
            let counts = partition.group() != CATALOG_GROUP && !partition.is_parent;
            let first = partition.voters.first().filter(|_| counts);
            let nodes = first.copied().into_iter().collect();
            Holding { table: partition.table.id, nodes, weight: partition.load }
        });
        let mut ranks = Shares::new(self.shares.ascending().into_iter(), holdings.collect());
        let (mut moved, mut steps) = (BTreeSet::new(), Vec::new());
        let may_move = |at: usize, step: Move| {
            self.partitions[at].voters.contains(&step.to) && self.is_at_rest(&self.partitions[at])
        };
        while steps.len() < RANKS_AT_ONCE {
            let next = ranks.next_move(|at, step| !moved.contains(&at) && may_move(at, step));
            let Some((at, step)) = next else { break };
            ranks.apply(at, step);
            moved.insert(at);
            steps.push((at, step));
        }
        if steps.is_empty() {
            steps.extend(ranks.next_swap(LOAD_GAP_MIN, may_move).into_iter().flatten());
        }
        for (at, step) in steps {
            let partition = &self.partitions[at];
            let mut voters = partition.voters.clone();
            voters.sort_by_key(|node| *node != step.to);
            self.request(partition, Change::SetVoters(voters));
        }
    }
}
