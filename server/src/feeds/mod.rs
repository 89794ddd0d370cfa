//! Manages global indexes and other regions, and carries the writes that [`stator_replicas::feeds`] sends to them.
//!
//! A region is a cluster that shares tables with this one. A global index is a table of its own. Both receive a partition's writes from its leader in the same
//! way, a little later than the write.
//!
//! ```text
//! on the leader of each partition       transport       finds the receiving partitions, and calls them
//! on the node that leads the catalog    index_tables    creates, backfills and deletes global indexes
//!                                       region_tables   decides in which regions a table is
//!                                       region_endpoints  follows the nodes of other regions
//! on any node                           regions         connects clusters as regions
//!                                       region_updates  adds regions to tables, and removes them
//!                                       links           connections to other clusters
//! ```
//! The receiver serves the writes as MergeItems ([`serve`](crate::serve)).
//!
//! Clients never wait for another region. They read and write a table as if it were in this region only.

pub(crate) mod index_tables;
#[cfg(feature = "grpc")]
pub(crate) mod links;
#[cfg(feature = "grpc")]
pub(crate) mod region_endpoints;
#[cfg(feature = "grpc")]
pub(crate) mod region_tables;
#[cfg(feature = "grpc")]
pub(crate) mod region_updates;
#[cfg(feature = "grpc")]
pub(crate) mod regions;
mod transport;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use stator_model::api::MergeItems;

pub(crate) use self::transport::FeedRoutes;
use crate::clock::Clock;
use crate::metrics::Metrics;

/// If another region's clock is ahead by more than this, a warning is logged: its writes win over later writes from here.
const CLOCK_AHEAD_MAX_MS: u64 = 1000;
const WARN_INTERVAL_MS: u64 = 60_000;

/// A node's connections to other regions, and its checks of their clocks.
#[derive(Default)]
pub(crate) struct OtherRegions {
    #[cfg(feature = "grpc")]
    pub(crate) links: links::Links,
    /// When a warning about each region's clock was last logged.
    clocks: Mutex<BTreeMap<String, u64>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl OtherRegions {
    /// Records how far another region's clock is ahead, and warns if it is too far. It uses the sender's wall clock,
    /// because item stamps can carry times adopted from other regions.
    pub(crate) fn check_remote_clock(
        &self,
        clock: &dyn Clock,
        metrics: &Metrics,
        request: &MergeItems,
    ) {
        if request.wall_ms == 0 {
            return;
        }
        let now_ms = clock.wall_ms();
        let ahead_ms = request.wall_ms.saturating_sub(now_ms);
        let region = &request.region_name;
        metrics.clock_ahead(region, ahead_ms);
        if ahead_ms <= CLOCK_AHEAD_MAX_MS {
            return;
        }
        let mut clocks = lock(&self.clocks);
        let last = clocks.get(region).copied();
        if last.is_none_or(|last| now_ms.abs_diff(last) >= WARN_INTERVAL_MS) {
            clocks.insert(region.clone(), now_ms);
            tracing::warn!(
                region,
                ahead_ms,
                "the clock of another region is ahead: its writes win over later writes from here"
            );
        }
    }
}
