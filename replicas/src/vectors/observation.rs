//! Lists the replicas of vector indexes whose graphs lack entries.

use std::sync::atomic::Ordering::Relaxed;

use super::VectorCaches;
use crate::Replicas;
use crate::work::{NOT_STARTED, Work, WorkKind, WorkState};

impl VectorCaches {
    pub(crate) fn observe(&self, replicas: &Replicas, all: &mut Vec<Work>) {
        let readable = replicas.matching(|it| {
            it.spec.key_schema.is_vector() && it.data.note().is_some() && !it.data.is_released()
        });
        for replica in readable {
            let work = |position, error: Option<&str>| {
                let work = Work::of(&replica, WorkKind::Graph, "", position);
                work.with_error(error.map(str::to_owned))
            };
            let Some(cache) = self.get(replica.spec.group) else {
                all.push(work(0, Some(NOT_STARTED)));
                continue;
            };
            let progress = cache.progress();
            if progress.over_budget() > 0 {
                let mut work = work(0, Some("its vectors exceed --vector-memory"));
                // Without any memory, the operator has chosen exact searches.
                if self.budget.load(Relaxed) == 0 {
                    work.state = WorkState::Paused;
                }
                all.push(work);
            } else if cache.has_failed() {
                all.push(work(0, Some("its vectors must be loaded again")));
            } else if !progress.has_read_files || progress.backlog + cache.written_count() > 0 {
                all.push(work(cache.advanced_ns.load(Relaxed), None));
            }
        }
    }
}
