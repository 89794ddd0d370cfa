//! The open segment files.

use std::io;
use std::sync::{Arc, Weak};

use crate::disk::{Disk, DiskFile, MemoryDisk};
use crate::log::core::{DiskOp, SegmentFile};
use crate::log::files::Files;

const FILE: SegmentFile = SegmentFile(1);

/// A disk on which a reader uses the file just before its removal.
struct LateReader(MemoryDisk, Weak<Files>);

impl Disk for LateReader {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.0.create(name, len)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.1.upgrade().unwrap().read(FILE, 0, 1).unwrap();
        self.0.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.0.sync_dir()
    }
}

#[test]
fn a_file_that_is_read_during_its_removal_is_closed() {
    let files = Arc::<Files>::new_cyclic(|files| {
        Files::new(Arc::new(LateReader(MemoryDisk::default(), files.clone())))
    });
    files.perform(&DiskOp::Create { file: FILE, len: 1 }).unwrap();
    let opened = Arc::downgrade(&files.file(FILE).unwrap());
    files.perform(&DiskOp::Remove { file: FILE }).unwrap();
    assert_eq!(opened.strong_count(), 0);
}
