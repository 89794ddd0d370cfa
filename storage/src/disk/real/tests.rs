//! Tests of the real disk.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::disk::{Disk, RealDisk};

/// The bytes that `read` reads from the disk on this thread. `None` if the system does not count
/// them, or if the directory is not on a disk.
pub(crate) fn read_from_disk(dir: &Path, read: impl FnOnce()) -> Option<u64> {
    let bytes_read = || {
        let counts = std::fs::read_to_string("/proc/thread-self/io").ok()?;
        counts.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse::<u64>().ok())
    };
    const TMPFS: u64 = 0x0102_1994;
    let before = bytes_read()?;
    read();
    (rustix::fs::statfs(dir).ok()?.f_type as u64 != TMPFS).then_some(bytes_read()? - before)
}

#[test]
fn files_are_created_written_read_renamed_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("made/on/the/way");
    let disk = RealDisk::open(&path).unwrap();
    let file = disk.create("b.log", 1 << 20).unwrap();
    assert_eq!(file.len().unwrap(), 1 << 20);
    let blocks = std::fs::metadata(path.join("b.log")).unwrap().blocks();
    assert!(blocks * 512 >= 1 << 20, "only {blocks} blocks are reserved");
    file.write_at(b"hello", 4090).unwrap();
    file.sync_data().unwrap();
    disk.sync_dir().unwrap();
    disk.create("a", 0).unwrap();
    std::fs::create_dir(path.join("folder")).unwrap();
    assert_eq!(disk.list().unwrap(), ["a", "b.log"]);

    let file = disk.open("b.log").unwrap();
    let mut buf = [0; 7];
    assert_eq!(file.read_at(&mut buf, 4089).unwrap(), 7);
    assert_eq!(&buf, b"\0hello\0");
    assert_eq!(file.read_at(&mut buf, (1 << 20) - 3).unwrap(), 3);
    assert_eq!(file.read_at(&mut buf, 1 << 30).unwrap(), 0);

    disk.rename("b.log", "a").unwrap();
    assert_eq!(disk.list().unwrap(), ["a"]);
    disk.create("a", 100).unwrap();
    assert_eq!(disk.open("a").unwrap().read_at(&mut buf, 98).unwrap(), 2, "emptied and reused");
    disk.remove("a").unwrap();
    assert_eq!(disk.open("a").err().unwrap().kind(), ErrorKind::NotFound);
}

#[test]
fn names_stay_in_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(dir.path()).unwrap();
    for name in ["", "..", "../a", "a/b", ".hidden"] {
        assert_eq!(disk.create(name, 0).err().unwrap().kind(), ErrorKind::InvalidInput, "{name}");
    }
}

/// Opening a file must drop its page cache, which may contain data that a failed sync did not
/// write.
#[test]
fn the_first_read_is_from_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(dir.path()).unwrap();
    let bytes: Vec<u8> = (0..1 << 20).map(|at| (at % 251) as u8).collect();
    disk.create("a", 1 << 20).unwrap().write_at(&bytes, 0).unwrap();
    let mut read = vec![0; 1 << 20];
    let from_disk = read_from_disk(dir.path(), || {
        disk.open("a").unwrap().read_at(&mut read, 0).unwrap();
    });
    assert!(read == bytes);
    assert!(from_disk.is_none_or(|read| read >= 1 << 20), "{from_disk:?}");
}
