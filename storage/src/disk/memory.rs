//! A directory in memory, for a database that need not outlive its process.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use stator_model::sync::Mutex;

use crate::disk::{Disk, DiskFile};

/// A file gets its memory in pages of this size, when they are first written.
const PAGE_BYTES: usize = 16 << 10;

/// A directory in memory. Its files take memory only for the parts that were written.
#[derive(Default)]
pub struct MemoryDisk(Mutex<BTreeMap<String, Arc<MemoryFile>>>);

#[derive(Default)]
struct MemoryFile(Mutex<Pages>);

#[derive(Default)]
struct Pages {
    len: u64,
    /// The written pages, by number. All others are zeros.
    written: BTreeMap<u64, Box<[u8]>>,
}

impl Disk for MemoryDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.0.lock().entry(name.to_owned()).or_default().clone();
        *file.0.lock() = Pages { len, written: BTreeMap::new() };
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.0.lock().get(name).ok_or(io::ErrorKind::NotFound)?.clone())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().keys().cloned().collect())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.0.lock();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.lock().remove(name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Divides `len` bytes at `offset` by page. Yields each page's number, and the range of the piece
/// within the page and within the bytes.
fn pieces(offset: u64, len: usize) -> impl Iterator<Item = (u64, Range<usize>, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let at = offset + done as u64;
        let start = (at % PAGE_BYTES as u64) as usize;
        let size = (PAGE_BYTES - start).min(len - done);
        done += size;
        (size > 0).then(|| (at / PAGE_BYTES as u64, start..start + size, done - size..done))
    })
}

impl DiskFile for MemoryFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let pages = self.0.lock();
        let len = pages.len.saturating_sub(offset).min(buf.len() as u64) as usize;
        for (number, in_page, in_buf) in pieces(offset, len) {
            match pages.written.get(&number) {
                Some(page) => buf[in_buf].copy_from_slice(&page[in_page]),
                None => buf[in_buf].fill(0),
            }
        }
        Ok(len)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let mut pages = self.0.lock();
        for (number, in_page, in_data) in pieces(offset, data.len()) {
            pages.len = pages.len.max(offset + in_data.end as u64);
            let page = pages.written.entry(number).or_insert_with(|| vec![0; PAGE_BYTES].into());
            page[in_page].copy_from_slice(&data[in_data]);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.lock().len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_reads_like_its_bytes() {
        let file = MemoryDisk::default().create("log", 40_000).expect("created");
        let mut expected = vec![0; 40_000];
        let writes = [(5, 10), (PAGE_BYTES - 1, 2), (30_000, 3 * PAGE_BYTES), (120_000, 1)];
        for (byte, (offset, len)) in (1..).zip(writes) {
            file.write_at(&vec![byte; len], offset as u64).expect("written");
            expected.resize(expected.len().max(offset + len), 0);
            expected[offset..offset + len].fill(byte);
        }
        assert_eq!(file.len().expect("a length"), expected.len() as u64);
        for offset in [0, 7, PAGE_BYTES, 100_000, 120_001, 200_000] {
            let mut read = vec![9; 150_000];
            let len = file.read_at(&mut read, offset as u64).expect("read");
            assert!(read[..len] == *expected.get(offset..).unwrap_or_default(), "at {offset}");
        }
    }

    #[test]
    fn files_are_renamed_emptied_and_removed() {
        let disk = MemoryDisk::default();
        disk.create("a", 1).expect("created").write_at(&[7], 0).expect("written");
        disk.rename("a", "b").expect("renamed");
        assert_eq!(disk.list().expect("listed"), ["b"]);
        let (file, mut byte) = (disk.open("b").expect("opened"), [0]);
        assert_eq!((file.read_at(&mut byte, 0).ok(), byte), (Some(1), [7]));
        disk.create("b", 1).expect("created");
        assert_eq!((file.read_at(&mut byte, 0).ok(), byte), (Some(1), [0]));
        disk.remove("b").expect("removed");
        assert_eq!(disk.open("b").err().map(|it| it.kind()), Some(io::ErrorKind::NotFound));
    }
}
