use std::io::Write as _;

use super::*;

#[test]
fn a_growing_file_is_synced_until_it_is_complete() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("7");
    let mut writer = File::create(&path).unwrap();
    let mut growing = GrowingFile::new(File::open(&path).unwrap());
    let piece = vec![7; PIECE_BYTES as usize];
    for pieces in 1..4 {
        writer.write_all(&piece[1..]).unwrap();
        assert!(growing.sync_grown());
        assert_eq!(
            growing.synced_bytes,
            (pieces - 1) * PIECE_BYTES,
            "the file has not grown enough"
        );
        writer.write_all(&piece[..1]).unwrap();
        assert!(growing.sync_grown());
        assert_eq!(growing.synced_bytes, pieces * PIECE_BYTES);
    }
    for _ in 0..2 * IDLE_CHECKS_MAX {
        writer.write_all(&[7]).unwrap();
        assert!(growing.sync_grown(), "a merge that pauses writes slowly");
    }
    assert_eq!((1..).take_while(|_| growing.sync_grown()).count(), IDLE_CHECKS_MAX as usize - 1);
}

#[test]
fn only_new_files_are_opened_and_each_only_once() {
    let dir = tempfile::tempdir().unwrap();
    for id in 15_990..16_002 {
        File::create(dir.path().join(id.to_string())).unwrap();
    }
    let mut new = NewFiles { ids: [15_900, 15_999].into(), next_id: 16_000 };
    assert_eq!([16_002; 3].map(|next_id| new.open(dir.path(), next_id).len()), [1, 2, 0]);
}

#[test]
fn the_thread_stops_by_itself_and_can_start_again() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("1"), "there").unwrap();
    let early_sync = EarlySync::new(dir.path().to_owned(), SequenceNumberCounter::new(2));
    let starts = |_| {
        sleep(INTERVAL);
        early_sync.start(NewFiles::default())
    };
    for _ in 0..2 {
        assert!((0..3000).any(starts), "the thread stays busy");
    }
}
