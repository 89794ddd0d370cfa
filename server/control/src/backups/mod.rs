//! Backups and point-in-time recovery (PITR). The operations only change records, and jobs do the
//! work. The leaders of partitions upload the items (`stator_replicas::archive`).
//!
//! [`Backups`] has the operations on this cluster's backups:
//! - `operations`: creates, lists and deletes backups. `retries`: lets each call do so once.
//!   `pitr`: enables and describes PITR.
//!   `verify`: reads a backup to its end. `schedules`: starts and expires scheduled backups.
//! - `archive`: begins and changes archives. `plan` and `run`: complete backups, and end archives.
//! - `last_upload`: runs when the node stops. `truncation`: keeps PITR on across a truncation.
//! - `ownership`: who may write the cluster's folder. `first_key`: encrypts the earlier objects.
//!
//! Four more features use the store: [`restores`], [`exports`], [`imports`], and the [`cleanup`] of
//! unneeded objects. [`bulk`] has what exports and imports share. All use the [`BackupParts`]:
//!
//! | part | job | modules |
//! |---|---|---|
//! | `BackupCatalog` | reads and writes the records | `catalog`, [`record`], `holds` |
//! | `StoreAccess` | calls the node's store, and protects its disk | `access`, [`store`], `bucket`, `space` |
//! | [`BackupSources`] | reads the folders of other clusters | [`sources`], `stored_backups`, `stored_deletion`, [`settings`] |
//! | `Moments` | chooses the objects of a moment | `moments` |
//! | `Checks` | finds damage | `checks` |
//! | `Shifts` | warns of wrong times | `shifts` |

#[cfg(feature = "server")]
pub mod bulk;
#[cfg(not(feature = "server"))]
#[path = "bulk/no_server.rs"]
pub mod bulk;
pub mod cleanup;
#[cfg(feature = "server")]
pub mod exports;
#[cfg(not(feature = "server"))]
#[path = "exports/no_server.rs"]
pub mod exports;
#[cfg(feature = "server")]
pub mod imports;
#[cfg(not(feature = "server"))]
#[path = "imports/no_server.rs"]
pub mod imports;
pub mod restores;

mod access;
mod archive;
#[cfg(feature = "server")]
pub(crate) mod bucket;
mod catalog;
mod checks;
mod first_key;
mod holds;
mod last_upload;
pub(crate) mod moments;
mod operations;
mod ownership;
mod parts;
mod pitr;
mod plan;
pub mod record;
mod retries;
mod run;
mod schedules;
pub mod settings;
mod shifts;
pub mod sources;
pub(crate) mod space;
pub mod store;
mod stored_backups;
mod stored_deletion;
#[cfg(test)]
pub(crate) mod testing;
mod truncation;
mod verify;

use std::sync::Arc;

use jiff::Timestamp;
use stator_replicas::archive::{ArchiveOptions, Archives};
use stator_server_base::clock::Clock;
use stator_server_base::clock::cluster::ClusterClock;
use stator_server_base::config::NodeConfig;
use stator_server_base::metrics::Metrics;
use stator_server_data::serve::Service;

use self::access::NO_STORE;
pub(crate) use self::access::{StoreAccess, reported_error, store_error};
pub(crate) use self::archive::begin_archive;
#[cfg(feature = "server")]
pub use self::bucket::{
    configured_endpoint, credential_problem, endpoint_variant, trigger_credentials,
};
pub use self::catalog::table_not_found;
pub(crate) use self::catalog::{BackupCatalog, in_use};
pub(crate) use self::checks::Checks;
pub(crate) use self::moments::{MomentObjects, Moments};
pub use self::operations::{BackupAnswer, BackupPage};
pub use self::parts::BackupParts;
pub(crate) use self::pitr::pitr_not_enabled;
pub(crate) use self::shifts::Shifts;
pub use self::sources::BackupSources;
use self::store::BackupStore;
use crate::status::StatusReader;
use crate::tables::TableOperations;

/// The answer waits for a backup or a restore only if its table has at most this many items.
pub(crate) const SMALL_ITEMS_MAX: u64 = 1000;

/// Creates, describes and deletes this cluster's backups, and turns recovery on and off.
pub struct Backups {
    catalog: Arc<BackupCatalog>,
    store: Arc<StoreAccess>,
    checks: Arc<Checks>,
    moments: Arc<Moments>,
    clock: Arc<dyn Clock>,
    time: Arc<ClusterClock>,
    metrics: Arc<Metrics>,
    tables: Arc<TableOperations>,
    status: Arc<StatusReader>,
    service: Arc<Service>,
}

impl Backups {
    pub fn new(parts: &BackupParts) -> Arc<Self> {
        Arc::new(Self {
            catalog: parts.catalog.clone(),
            store: parts.store.clone(),
            checks: parts.checks.clone(),
            moments: parts.moments.clone(),
            clock: parts.tables.clock.clone(),
            time: parts.time.clone(),
            metrics: parts.tables.metrics.clone(),
            tables: parts.tables.clone(),
            status: parts.tables.status.clone(),
            service: parts.tables.service.clone(),
        })
    }
}

/// Creates what the tasks of leaders share.
pub fn archives(
    store: Option<Arc<BackupStore>>,
    sources: &[sources::SourceStore],
    config: &NodeConfig,
) -> Archives {
    let store = store.map(|store| store as Arc<dyn stator_backup::Store>);
    let store = store.ok_or_else(|| stator_backup::Error::Unavailable(NO_STORE.to_owned()));
    let (rate, entries) = (config.backup_rate.bytes(), config.memory_plan().restore_entries());
    let mut archives =
        Archives::new(store, ArchiveOptions::new(config.backup_interval, rate, entries));
    for source in sources {
        let objects: Arc<dyn stator_backup::Store> = source.objects.clone();
        archives.restore_stores.extend(source.id.zip(Some(objects)));
    }
    archives
}

/// A time in ISO 8601, for texts.
pub(crate) fn show_time(ms: u64) -> Timestamp {
    i64::try_from(ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
        .unwrap_or(Timestamp::MAX)
}
