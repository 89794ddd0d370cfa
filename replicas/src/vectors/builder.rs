//! The task that creates, fills, saves and drops the caches of a node. They take turns on one
//! thread. Searches are right whether or not it keeps up.
//!
//! Loading stops at seven eighths of the budget, and writes may use the rest. Above the budget, the
//! largest cache is dropped, and then loaded as far as it fits.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use stator_storage::engine::Engine;

use super::cache::Cache;
use super::files::{GraphFiles, GraphName};
use crate::{Replicas, Resources};

/// How often an idle builder checks for new and removed replicas.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two saves of a cache, and between two loads of the same data.
pub(super) const PAUSE_NS: u64 = 10_000_000_000;

/// Runs until it is cancelled. Graphs are saved in `dir`.
pub async fn run(node: Arc<Resources>, dir: Option<PathBuf>) {
    let files = GraphFiles::open(dir, node.disk_space.clone());
    let builder = Arc::new(Builder {
        replicas: node.replicas.clone(),
        engine: node.engine.clone(),
        files,
        overshoot: 0.into(),
    });
    loop {
        let steps = builder.plan(node.runtime.clock.monotonic_ns());
        if steps.is_empty() {
            node.runtime.timeout(POLL_INTERVAL, node.replicas.vectors.wake.notified()).await;
        }
        for step in steps {
            let (builder, running) = (builder.clone(), step.clone());
            let result = node.runtime.run_blocking(move || builder.execute(running)).await;
            if let (Err(error), BuildStep::Advance(cache)) = (result, step) {
                cache.fail(&error);
            }
        }
    }
}

pub(super) struct Builder {
    pub(super) replicas: Arc<Replicas>,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) files: GraphFiles,
    /// The bytes by which the last load has exceeded its room, because memory grows in chunks. They
    /// cause no eviction, which would only repeat that load.
    pub(super) overshoot: AtomicU64,
}

/// Work that may block.
#[derive(Clone)]
pub(super) enum BuildStep {
    Advance(Arc<Cache>),
    Save(Arc<Cache>),
    Drop(Arc<Cache>),
    DeleteFile(GraphName),
}

impl Builder {
    /// Gives new replicas their caches, and returns the steps that are due.
    pub(super) fn plan(&self, now_ns: u64) -> Vec<BuildStep> {
        let vectors = &self.replicas.vectors;
        let mut failed = std::mem::take(&mut *vectors.failed.lock());
        for replica in self.replicas.matching(|it| it.spec.key_schema.is_vector()) {
            // A cache is registered before it reads the engine, so it misses no write.
            if vectors.get(replica.spec.group).is_none()
                && let Some(cache) = Cache::new(&replica, now_ns)
            {
                *cache.history.lock() = failed.remove(&replica.spec.group).unwrap_or_default();
                vectors.caches.write().insert(replica.spec.group, Arc::new(cache));
            }
        }
        let caches: Vec<_> = vectors.caches.read().values().cloned().collect();
        // A parent saves its graphs and frees its memory before its children load.
        if let Some(cache) = self.next_to_drop(&caches, now_ns) {
            return vec![BuildStep::Drop(cache.clone())];
        }
        let (has_room, mut needs_files, mut steps) = (self.room() > 0, false, Vec::new());
        for cache in caches.into_iter().filter(|cache| !cache.has_failed()) {
            let progress = cache.progress();
            needs_files |= !progress.has_read_files;
            if progress.has_unsaved && now_ns >= cache.saved_ns.load(Relaxed) + PAUSE_NS {
                cache.saved_ns.store(now_ns, Relaxed);
                steps.push(BuildStep::Save(cache));
            } else if (!progress.is_loaded && has_room)
                || !progress.has_read_files
                || progress.backlog + cache.written_count() > 0
            {
                steps.push(BuildStep::Advance(cache));
            }
        }
        if !needs_files {
            let expired = self.files.expired(now_ns, |name| self.is_used(name));
            steps.extend(expired.into_iter().map(BuildStep::DeleteFile));
        }
        steps
    }

    pub(super) fn execute(&self, step: BuildStep) {
        match step {
            BuildStep::Advance(cache) => {
                let before = cache.progress();
                let room = if before.is_loaded { 0 } else { self.room() };
                cache.advance(self.engine.as_ref(), &self.files, room);
                if !cache.has_failed() {
                    let progress = cache.progress();
                    let step = self.replicas.vectors.steps.fetch_add(1, Relaxed) + 1;
                    cache.history.lock().record_step(step, progress);
                }
                if room > 0 {
                    let added = cache.progress().bytes.saturating_sub(before.bytes);
                    self.overshoot.store(added.saturating_sub(room), Relaxed);
                }
            }
            BuildStep::Save(cache) => cache.save(&self.files),
            BuildStep::Drop(cache) => {
                let (vectors, group) = (&self.replicas.vectors, cache.spec.group);
                if cache.has_failed() && self.is_current(&cache) {
                    let history = cache.history.lock().for_reload();
                    vectors.failed.lock().insert(group, history);
                }
                vectors.caches.write().remove(&group);
                cache.close(&self.files);
            }
            BuildStep::DeleteFile(name) => self.files.delete(name),
        }
    }

    fn next_to_drop<'a>(&self, caches: &'a [Arc<Cache>], now_ns: u64) -> Option<&'a Arc<Cache>> {
        let may_reload = |cache: &Cache| now_ns >= cache.created_ns + PAUSE_NS;
        let useless = caches
            .iter()
            .find(|cache| !self.is_current(cache) || (cache.has_failed() && may_reload(cache)));
        let vectors = &self.replicas.vectors;
        let used = vectors.usage().bytes.saturating_sub(self.overshoot.load(Relaxed));
        if useless.is_some() || used <= vectors.budget.load(Relaxed) {
            return useless;
        }
        caches.iter().max_by_key(|cache| cache.progress().bytes).filter(|cache| may_reload(cache))
    }

    fn is_current(&self, cache: &Cache) -> bool {
        self.replicas.get(cache.spec.group).is_some_and(|it| cache.belongs_to(&it))
    }

    /// The bytes that may still be loaded.
    fn room(&self) -> u64 {
        let vectors = &self.replicas.vectors;
        (vectors.budget.load(Relaxed) / 8 * 7).saturating_sub(vectors.usage().bytes)
    }

    fn is_used(&self, (group, hash): GraphName) -> bool {
        self.replicas.get(group).is_some_and(|replica| !replica.data.is_released())
            && !self.replicas.vectors.get(group).is_some_and(|cache| cache.lacks_set(hash))
    }
}
