use std::ops::Range;

use stator_model::sync::Mutex;

use super::*;
use crate::read_back::LogReader;

/// A log with synced entries that records each read.
#[derive(Default)]
struct Disk {
    entries: Mutex<Vec<LogEntry>>,
    reads: Mutex<Vec<Range<u64>>>,
    next_error: Mutex<Option<stator_storage::Error>>,
}

impl LogReader for Disk {
    fn entries(
        &self,
        _group: GroupId,
        range: Range<u64>,
        _bytes_max: u64,
    ) -> stator_storage::Result<Vec<LogEntry>> {
        self.reads.lock().push(range.clone());
        if let Some(error) = self.next_error.lock().take() {
            return Err(error);
        }
        let entries = self.entries.lock();
        Ok(entries.iter().filter(|entry| range.contains(&entry.index)).cloned().collect())
    }
}

fn entry(index: u64, term: u64, len: usize) -> Entry {
    Entry { index, term, data: vec![index as u8; len].into(), ..Entry::default() }
}

fn store() -> (Store, Arc<Disk>) {
    let disk = Arc::new(Disk::default());
    (
        Store::new(
            GroupId(1),
            LimitedLogReader::new(disk.clone()),
            (10, 5),
            &[],
            ConfState::default(),
        ),
        disk,
    )
}

fn sync(disk: &Disk, entries: &[Entry]) {
    disk.entries.lock().extend(entries.iter().map(to_log));
}

fn indexes(entries: &[Entry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.index).collect()
}

fn all(store: &Store, low: u64, high: u64, bytes_max: u64) -> Vec<u64> {
    let entries = store.entries(low, high, bytes_max, GetEntriesContext::empty(false));
    indexes(&entries.expect("the entries exist"))
}

#[test]
fn entries_are_read_from_the_log_and_the_cache() {
    let (mut store, disk) = store();
    let entries: Vec<Entry> = (11..=16).map(|index| entry(index, 6, 100)).collect();
    sync(&disk, &entries[..4]);
    store.append(entries);
    store.shrink_cache(250, 14);
    assert_eq!(store.cache_bytes(), 200, "needed entries stay");
    assert_eq!(all(&store, 11, 17, u64::MAX), [11, 12, 13, 14, 15, 16]);
    assert_eq!(all(&store, 13, 17, 350), [13, 14, 15]);
    assert_eq!(all(&store, 15, 17, 0), [15], "at least one");
}

#[test]
fn an_overwritten_tail_is_not_read_from_the_log() {
    let (mut store, disk) = store();
    let old: Vec<Entry> = (11..=14).map(|index| entry(index, 6, 100)).collect();
    sync(&disk, &old);
    store.append(old);
    store.append(vec![entry(13, 7, 100)]);
    assert_eq!((store.last(), store.term_of(13)), (13, Some(7)));
    store.shrink_cache(0, 12);
    let read = store
        .entries(12, 14, u64::MAX, GetEntriesContext::empty(false))
        .expect("the entries exist");
    assert_eq!(read.iter().map(|entry| entry.term).collect::<Vec<_>>(), [6, 7]);
}

#[test]
fn entries_must_be_read_back_as_they_were_written() {
    let (mut store, disk) = store();
    sync(&disk, &[entry(11, 4, 1)]);
    store.append(vec![entry(11, 6, 1)]);
    store.shrink_cache(0, 11);
    store.entries(11, 12, u64::MAX, GetEntriesContext::empty(false)).expect_err("another term");
    store.committed(11, 12, u64::MAX).expect_err("another term");
}

/// Reads entries from `low` on, as raft-rs does for a follower, and returns their indexes. `None`
/// if the read must be retried later.
fn for_follower(store: &Store, low: u64) -> Option<Vec<u64>> {
    let bytes_max = 100;
    match store.entries(low, store.last() + 1, bytes_max, GetEntriesContext::empty(true)) {
        Ok(entries) => Some(indexes(&entries)),
        Err(raft::Error::Store(StorageError::LogTemporarilyUnavailable)) => None,
        Err(error) => panic!("{error}"),
    }
}

/// Creates `N` stores with entries 11 to 16, of which 11 to 14 are not cached and must be read from
/// `disk`.
fn lagging<const N: usize>(reader: &Arc<LimitedLogReader>, disk: &Disk) -> [Store; N] {
    let entries: Vec<Entry> = (11..=16).map(|index| entry(index, 6, 100)).collect();
    sync(disk, &entries[..4]);
    [(); N].map(|()| {
        let mut store = Store::new(GroupId(1), reader.clone(), (10, 5), &[], ConfState::default());
        store.append(entries.clone());
        store.shrink_cache(0, 14);
        store
    })
}

#[test]
fn followers_that_lag_take_turns() {
    let disk = Arc::new(Disk::default());
    let reader = LimitedLogReader::new(disk.clone());
    let groups: [Store; 3] = lagging(&reader, &disk);
    reader.begin_turn(1, 150);
    assert_eq!(for_follower(&groups[0], 11), Some(vec![11]));
    assert_eq!(for_follower(&groups[0], 12), None, "once in a turn");
    assert_eq!(for_follower(&groups[0], 15), Some(vec![15]), "cached entries do not count");
    assert_eq!(for_follower(&groups[1], 11), Some(vec![11]));
    assert_eq!(for_follower(&groups[2], 11), None, "the shared limit is reached");
    reader.begin_turn(2, 150);
    assert_eq!(for_follower(&groups[2], 11), Some(vec![11]));
    assert_eq!(for_follower(&groups[0], 12), Some(vec![12]));
}

#[test]
fn a_failed_read_is_retried_and_damage_is_not() {
    let disk = Arc::new(Disk::default());
    let reader = LimitedLogReader::new(disk.clone());
    let [store] = lagging(&reader, &disk);
    let fail = |error| *disk.next_error.lock() = Some(error);
    reader.begin_turn(1, 150);
    fail(stator_storage::Error::io("reading", &std::io::Error::other("a temporary error")));
    assert_eq!(for_follower(&store, 11), None);
    reader.begin_turn(2, 150);
    assert_eq!(for_follower(&store, 11), Some(vec![11]));
    reader.begin_turn(3, 150);
    fail(stator_storage::Error::corruption("segment 1", 7, "a record has another checksum"));
    let read = store.entries(11, 12, None, GetEntriesContext::empty(true));
    assert!(matches!(read, Err(raft::Error::Store(StorageError::Other(_)))), "{read:?}");
}

#[test]
fn a_ready_reads_nothing_back() {
    let disk = Arc::new(Disk::default());
    let mut store = Store::new(
        GroupId(1),
        LimitedLogReader::new(disk.clone()),
        (10, 5),
        &[5, 5, 6],
        ConfState::default(),
    );
    store.set_listing(true);
    assert_eq!(all(&store, 11, 14, 100), [11, 12, 13]);
    assert!(disk.reads.lock().is_empty());
    store.set_listing(false);
    sync(&disk, &[entry(11, 5, 1), entry(12, 5, 1), entry(13, 6, 1)]);
    assert_eq!(store.committed(11, 14, u64::MAX).expect("the entries exist").0.len(), 3);
}

#[test]
fn truncation_keeps_later_entries() {
    let (mut store, _) = store();
    store.append((11..=14).map(|index| entry(index, index, 10)).collect());
    assert_eq!(store.truncate(12), (12, 12));
    assert_eq!(store.truncate(11), (12, 12), "the mark never moves back");
    assert_eq!((store.term_of(11), store.term_of(12), store.last()), (None, Some(12), 14));
    assert_eq!(store.cache_bytes(), 20);
    assert_eq!(all(&store, 13, 15, u64::MAX), [13, 14]);
}

#[test]
fn a_snapshot_is_offered_only_to_its_receiver() {
    let (mut store, _) = store();
    store.snapshot(0, 3).expect_err("no snapshot is offered yet");
    assert_eq!((store.take_snapshot_needed_by(), store.take_snapshot_needed_by()), (Some(3), None));
    let mut snapshot = Snapshot::default();
    snapshot.mut_metadata().index = 12;
    store.offer(Some((3, snapshot)));
    store.snapshot(0, 2).expect_err("the snapshot is for another replica");
    assert_eq!(store.snapshot(0, 3).expect("offered").get_metadata().index, 12);
    store.append((11..=14).map(|index| entry(index, 6, 10)).collect());
    store.truncate(13);
    store.snapshot(0, 3).expect_err("the log is truncated past the snapshot");
}
