//! Brings a node or a cluster back after it has lost data.
//!
//! ```text
//! damage     stops a node whose engine is damaged        stale        refuses an old data directory
//! rebuild    gets the engine's data from other nodes     data_loss    starts from one nevertheless
//! lost_quorum   removes nodes without which partitions have no quorum
//! skipped_splits   divides the replicas of an old directory that predate a split
//! ```

mod damage;
pub mod data_loss;
mod lost_quorum;
pub mod rebuild;
mod skipped_splits;
pub mod stale;

use std::path::PathBuf;
use std::sync::Arc;

use futures::FutureExt as _;
use stator_replicas::damage::Inspector;
use tokio::sync::Notify;

use crate::jobs::Task;
use crate::membership::Membership;

/// The tasks that finish a recovery, and find out when the engine must be rebuilt.
pub fn tasks(
    node: &Arc<Membership>,
    old_engine: Option<PathBuf>,
    damage_found: Arc<Notify>,
    inspector: Arc<Inspector>,
) -> [Task; 3] {
    [
        ("the division of old replicas", skipped_splits::run(node.clone()).boxed()),
        ("the rebuild", rebuild::run(node.clone(), old_engine).boxed()),
        ("the search for damage", damage::run(node.clone(), damage_found, inspector).boxed()),
    ]
}
