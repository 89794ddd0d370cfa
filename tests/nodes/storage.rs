//! The disks and engines of the nodes. They survive the process that uses them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use object_store::ObjectStore;
use stator_model::sync::Mutex;
use stator_server::Storage;
use stator_storage::disk::{Crash, CrashDisk, Disk};
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::engine::{EngineKind, EngineOptions, Opened};

const DISK_BYTES: u64 = 1 << 40;

/// The storage of one node.
#[derive(Default)]
pub(crate) struct NodeStorage {
    disks: Mutex<BTreeMap<PathBuf, CrashDisk>>,
    engine: Mutex<Arc<MemoryEngine>>,
    /// How much of the disk is in use.
    used_bytes: AtomicU64,
    backup_objects: Option<Arc<dyn ObjectStore>>,
}

impl NodeStorage {
    pub(crate) fn new(backup_objects: Option<Arc<dyn ObjectStore>>) -> Self {
        Self { backup_objects, ..Self::default() }
    }

    /// Simulates a crash of the storage: the engine may lose unflushed writes. With `power_cut`,
    /// the disks may also lose unsynced pages.
    pub(crate) fn crash(&self, power_cut: bool, draw: u64) {
        let crash = if power_cut { Crash::Pages(draw) } else { Crash::KeepAll };
        for disk in self.disks.lock().values_mut() {
            *disk = disk.crash(crash);
        }
        self.engine.lock().crash(draw);
    }

    /// Uses up the free space. The engine cannot be flushed until it is reopened.
    pub(crate) fn fill(&self, draw: u64) {
        self.leave_free(0);
        let error = stator_storage::Error::Full("an injected fault".to_owned());
        self.engine.lock().fail_flushes(error, draw);
    }

    pub(crate) fn free(&self) {
        self.leave_free(DISK_BYTES);
    }

    /// Sets the free space that the node measures. The engine keeps working.
    pub(crate) fn leave_free(&self, bytes: u64) {
        self.used_bytes.store(DISK_BYTES - bytes, Relaxed);
    }

    pub(crate) fn engine(&self) -> Arc<MemoryEngine> {
        self.engine.lock().clone()
    }

    pub(crate) fn lose_engine(&self) {
        *self.engine.lock() = Arc::default();
    }
}

impl Storage for NodeStorage {
    fn open_disk(&self, dir: &Path) -> io::Result<Arc<dyn Disk>> {
        let mut disks = self.disks.lock();
        Ok(Arc::new(disks.entry(dir.to_owned()).or_default().clone()))
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(DISK_BYTES - self.used_bytes.load(Relaxed))
    }

    fn backup_objects(&self) -> Option<Arc<dyn ObjectStore>> {
        self.backup_objects.clone()
    }

    fn inspect_engine(&self, _: &Path, _: EngineKind) -> stator_storage::Result<()> {
        Ok(())
    }

    fn open_engine(
        &self,
        _: &Path,
        _: EngineKind,
        _: &EngineOptions,
    ) -> stator_storage::Result<Opened> {
        Ok(Opened::complete(self.engine.lock().clone()))
    }
}
