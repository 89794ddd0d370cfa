//! Opens the engine of a node that has stopped.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use stator_storage::Error;
use stator_storage::engine::{Engine, EngineKind, EngineOptions, open};

use crate::in_process::TEST_TIMEOUT;

/// Opens the engine in a data directory. The last task of a crashed node may still use it.
pub(crate) fn open_engine(data_dir: &Path) -> Arc<dyn Engine> {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        match open(&data_dir.join("engine"), EngineKind::Fjall, &EngineOptions::default()) {
            Err(Error::Io { kind: ErrorKind::ResourceBusy, .. }) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(5));
            }
            opened => return opened.expect("the engine opens").engine,
        }
    }
}
