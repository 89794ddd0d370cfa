//! The invariants that involve several nodes.

use stator_consensus::GroupId;
use stator_storage::engine::Engine as _;

use crate::invariants::{committed, leases, replicas};
use crate::items::{NODES, founded};
use crate::world::World;

impl World {
    /// What each replica of a group has applied.
    fn applied(&self, group: GroupId) -> Vec<u64> {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let statuses = processes.filter_map(|process| process.status(group));
        statuses.map(|status| status.applied).collect()
    }

    pub(crate) fn is_settled(&self) -> bool {
        let is_one = |group: &GroupId| replicas::settled(*group, &self.applied(*group)).is_ok();
        self.groups.iter().all(is_one)
            && !self.nodes.iter().any(|node| node.is_rebuilding)
            && self.table_holds().is_ok()
            && self.regions_are_one().is_ok()
            && self.index_is_right().is_ok()
    }

    /// In the end replicas are equal and histories make sense.
    pub(crate) fn check_rest(&mut self) {
        for group in self.groups.clone() {
            self.check("liveness", replicas::settled(group, &self.applied(group)));
            for node in 0..NODES {
                self.compare_replica(node, group);
            }
        }
        for node in 0..NODES {
            if self.nodes[node].is_rebuilding {
                self.violated("liveness", format!("node {node} still rebuilds its engine"));
            }
            let flushed = self.nodes[node].engine.flush();
            let failed = |error| format!("the engine of node {node} was not reopened: {error}");
            self.check("liveness", flushed.map_err(failed));
        }
        let holds = self.table_holds();
        self.check("tables", holds);
        self.check("regions", self.regions_are_one());
        self.check("indexes", self.index_is_right());
        if self.failure.is_none() {
            let holds = self.callers.check_histories();
            self.check("histories", holds);
        }
    }

    /// Leases and leaders, after something happened.
    pub(crate) fn check_leases(&mut self, turned: usize) {
        for group in self.led(turned) {
            let mut stands =
                [leases::Stand { node: 0, leads: None, leased: false, term: 0 }; NODES];
            // Who votes alone leads before its vote is synced, but nobody hears of it before it serves.
            let is_alone = self.plan.shape.members(group).len() == 1;
            for (at, node) in self.nodes.iter().enumerate() {
                stands[at].node = at;
                let Some(process) = &node.process else { continue };
                let Some(status) = process.status(group) else { continue };
                let now_ns = node.clock.monotonic_ns(self.now);
                stands[at].term = status.term;
                let leads = status.leads && (status.serves || !is_alone);
                stands[at].leads = leads.then_some(status.term);
                stands[at].leased = process
                    .replica(group)
                    .is_some_and(|replica| replica.view.begin(now_ns).is_some());
            }
            for stand in stands {
                if let Some(term) = stand.leads {
                    let life = self.nodes[stand.node].life;
                    let holds = self.invariants.leaders.leads(group, term, stand.node, life);
                    self.check("leaders", holds);
                }
            }
            self.check("leases", leases::exclusive(group, &stands));
        }
    }

    /// With all nodes up, a quorum's logs hold what was committed.
    pub(crate) fn check_committed(&mut self) {
        if self.nodes.iter().any(|node| node.process.is_none()) {
            return;
        }
        for group in founded() {
            let Some((index, term)) = self.invariants.committed.last(group) else { continue };
            let holders: Vec<bool> = self
                .plan
                .shape
                .members(group)
                .into_iter()
                .filter_map(|node| self.nodes[node].process.as_ref())
                .map(|process| {
                    process.resources.log.term(group, index) == Some(term)
                        || process.resources.log.mark(group).is_some_and(|mark| mark.index >= index)
                })
                .collect();
            let holds = committed::Committed::held(&self.invariants.committed, group, &holders);
            self.check("committed", holds);
        }
    }
}
