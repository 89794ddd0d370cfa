//! Caches the catalog's records of tables, by name.
//!
//! A record is used for two seconds and then fetched again. A request that does not match its table's record removes the record
//! from the cache and fetches it at once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};

use stator_model::schema::TableStatus;

use super::table::Table;

/// How long a cached record is used before one request refreshes it. Other requests keep using the old record, which is
/// safe: a node refuses requests for a partition that it does not have.
const FRESH_NS: u64 = 2_000_000_000;
/// The minimum age at which a record is refetched when a request does not match it, in case the table was recreated.
/// This limits the catalog reads that invalid requests cause.
const RECHECK_AFTER_NS: u64 = 100_000_000;
/// Maximum records in the cache, which is cleared when it is full. This exceeds a cluster's limit on tables.
const TABLES_MAX: usize = 4096;

/// The result of a lookup.
#[derive(Debug)]
pub(crate) enum CachedTable {
    Fresh(Arc<Table>),
    /// The caller should fetch the record again. Other callers use it meanwhile.
    Stale(Arc<Table>),
    Missing,
}

struct Entry {
    table: Arc<Table>,
    fetched_ns: u64,
    /// When a caller last started to fetch the record again.
    refreshed_ns: AtomicU64,
}

/// Caches table records by name.
#[derive(Default)]
pub(crate) struct TableCache {
    tables: RwLock<BTreeMap<String, Entry>>,
}

impl TableCache {
    /// Looks up a table. Only one caller at a time gets a record as [`CachedTable::Stale`], so that the catalog is read at a steady
    /// rate, however many requests there are.
    pub(crate) fn get(&self, name: &str, now_ns: u64) -> CachedTable {
        let tables = self.tables.read().unwrap_or_else(PoisonError::into_inner);
        let Some(Entry { table, refreshed_ns, .. }) = tables.get(name) else {
            return CachedTable::Missing;
        };
        let refreshed = refreshed_ns.load(Relaxed);
        let is_stale = now_ns >= refreshed.saturating_add(FRESH_NS)
            && refreshed_ns.compare_exchange(refreshed, now_ns, Relaxed, Relaxed).is_ok();
        let table = table.clone();
        if is_stale { CachedTable::Stale(table) } else { CachedTable::Fresh(table) }
    }

    /// Removes a record that a request does not match, if the record is old enough to be wrong. Returns whether it was removed.
    pub(crate) fn remove_if_old(&self, name: &str, now_ns: u64) -> bool {
        let mut tables = self.tables.write().unwrap_or_else(PoisonError::into_inner);
        let is_old = |entry: &Entry| now_ns >= entry.fetched_ns.saturating_add(RECHECK_AFTER_NS);
        let is_removed = tables.get(name).is_some_and(is_old);
        if is_removed {
            tables.remove(name);
        }
        is_removed
    }

    /// Adds a table that was just fetched. Tables that are being created or deleted are not cached, because they change soon.
    pub(crate) fn insert(&self, table: Arc<Table>, now_ns: u64) {
        let is_ready = table.record.status == TableStatus::Active && table.record.is_open();
        if !is_ready || table.record.partitions.is_empty() {
            return;
        }
        let mut tables = self.tables.write().unwrap_or_else(PoisonError::into_inner);
        if tables.len() >= TABLES_MAX {
            tables.clear();
        }
        let name = table.record.name.clone();
        let refreshed_ns = AtomicU64::new(now_ns);
        tables.insert(name, Entry { table, fetched_ns: now_ns, refreshed_ns });
    }

    /// Removes a record that is known to be outdated.
    pub(crate) fn remove(&self, name: &str) {
        self.tables.write().unwrap_or_else(PoisonError::into_inner).remove(name);
    }
}

#[cfg(test)]
mod tests {
    use stator_consensus::NodeId;

    use super::*;
    use crate::catalog::records::CATALOG_NAME;

    #[test]
    fn one_caller_at_a_time_fetches_a_stale_record() {
        let tables = TableCache::default();
        tables.insert(Arc::new(Table::catalog(&[NodeId(1)])), 0);
        let get = |now_ns| tables.get(CATALOG_NAME, now_ns);
        assert!(matches!(get(FRESH_NS - 1), CachedTable::Fresh(_)));
        assert!(matches!(get(FRESH_NS), CachedTable::Stale(_)));
        assert!(matches!(get(FRESH_NS), CachedTable::Fresh(_)), "another caller fetches it");
        assert!(matches!(get(100 * FRESH_NS), CachedTable::Stale(_)), "old records stay usable");
        tables.remove(CATALOG_NAME);
        assert!(matches!(get(0), CachedTable::Missing));
    }

    #[test]
    fn a_record_that_was_just_fetched_is_not_fetched_again() {
        let tables = TableCache::default();
        assert!(!tables.remove_if_old(CATALOG_NAME, 0), "the cache is empty");
        tables.insert(Arc::new(Table::catalog(&[NodeId(1)])), 0);
        assert!(matches!(tables.get(CATALOG_NAME, FRESH_NS), CachedTable::Stale(_)));
        assert!(!tables.remove_if_old(CATALOG_NAME, RECHECK_AFTER_NS - 1));
        assert!(tables.remove_if_old(CATALOG_NAME, FRESH_NS), "refreshed, but not fetched");
        assert!(matches!(tables.get(CATALOG_NAME, FRESH_NS), CachedTable::Missing));
    }
}
