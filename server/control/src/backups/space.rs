//! Keeps a folder store on the node's own disk away from the space of the tables.
//! [`DiskSpace`] has the limits.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use stator_backup::{Error as StoreError, Store as _};
use stator_replicas::disk_space::DiskSpace;
use tokio::time::Instant;

use super::access::StoreAccess;
use crate::status::damage::URGENT;

const MEASURE_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause after a listing of the store is this many times as long as the listing.
const MEASURE_PAUSE_FACTOR: u32 = 50;

/// The limit for the objects of any folder. Its functions may block.
#[derive(Clone, Default)]
pub struct SpaceGuard(Arc<OnceLock<(PathBuf, Weak<DiskSpace>)>>);

impl SpaceGuard {
    /// Names the node's disk. The reference is weak, because the disk keeps the engine open, and a
    /// call to a folder can outlive the node.
    pub(crate) fn protect(&self, data_dir: &Path, disk: &Arc<DiskSpace>) {
        self.0.get_or_init(|| (data_dir.to_owned(), Arc::downgrade(disk)));
    }

    /// The node's disk, if a path is on it. The path need not exist yet.
    fn disk_of(&self, path: &Path) -> Option<Arc<DiskSpace>> {
        let (data_dir, disk) = self.0.get()?;
        let device = path.ancestors().find_map(|it| it.metadata().ok())?.dev();
        (device == data_dir.metadata().ok()?.dev()).then(|| disk.upgrade())?
    }

    /// Checks that a file may be written.
    pub(super) fn admit(&self, file: &Path, bytes: u64) -> Result<(), StoreError> {
        self.disk_of(file)
            .map_or(Ok(()), |it| it.admit_object(bytes))
            .map_err(StoreError::Unavailable)
    }

    /// Why a folder has no room for so many bytes.
    pub(super) fn refusal(&self, folder: &Path, bytes: u64) -> Option<String> {
        self.disk_of(folder)?.check_backup_space(bytes).err()
    }
}

/// The id of the failure that has turned a table's recovery off, or delays its last backup.
pub(crate) fn pitr_failure_id(table_name: &str) -> String {
    format!("{URGENT}recovery/{table_name}")
}

impl StoreAccess {
    /// Measures the store while it shares a disk that is nearly full, until the task is cancelled.
    pub(crate) async fn measure(self: Arc<Self>) {
        let disk = &self.disk;
        loop {
            let begun = Instant::now();
            match &self.own {
                Some(store) if disk.is_short() && self.shares_disk().await => {
                    let objects = store.list("").await.unwrap_or_default();
                    disk.set_backup_bytes(objects.iter().map(|object| object.bytes).sum());
                }
                _ => disk.set_backup_bytes(0),
            }
            tokio::time::sleep(MEASURE_PAUSE_MIN.max(begun.elapsed() * MEASURE_PAUSE_FACTOR)).await;
        }
    }
}
