//! The disks and engines of the nodes. They survive the process that uses them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use stator_server::Storage;
use stator_storage::disk::{Crash, CrashDisk, Disk};
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::engine::{EngineKind, EngineOptions, Opened};

use crate::machine::lock;

/// The storage of one node.
#[derive(Default)]
pub(crate) struct NodeStorage {
    disks: Mutex<BTreeMap<PathBuf, CrashDisk>>,
    engine: Mutex<Arc<MemoryEngine>>,
}

impl NodeStorage {
    /// Ends the process that uses the storage. With a `power_cut`, it loses a part of what was not synced.
    pub(crate) fn crash(&self, power_cut: bool, draw: u64) {
        let crash = if power_cut { Crash::Pages(draw) } else { Crash::KeepAll };
        for disk in lock(&self.disks).values_mut() {
            *disk = disk.crash(crash);
        }
        lock(&self.engine).crash(draw);
    }
}

impl Storage for NodeStorage {
    fn open_disk(&self, dir: &Path) -> io::Result<Arc<dyn Disk>> {
        let mut disks = lock(&self.disks);
        Ok(Arc::new(disks.entry(dir.to_owned()).or_default().clone()))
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
        Ok(Opened::complete(lock(&self.engine).clone()))
    }
}
