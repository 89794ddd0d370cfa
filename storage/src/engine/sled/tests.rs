//! Tests beyond the conformance suite: pieces, blobs, the record of the boot, and copies of the
//! directory.

use std::fs;
use std::os::unix::fs::FileExt as _;

use tempfile::TempDir;

use super::*;
use crate::engine::conformance::{all, open_small, put, puts, scan};
use crate::engine::{EngineKind, open, trust};

fn engine(dir: &Path) -> SledEngine {
    SledEngine::new(dir, &EngineOptions::within(0)).unwrap()
}

fn pieces(engine: &SledEngine) -> usize {
    engine.slot.get().unwrap().db.range(FIRST_PIECE..).count()
}

#[test]
fn pieces_are_deleted_with_their_value() {
    let dir = TempDir::new().unwrap();
    let mut engine = engine(dir.path());
    put(&engine, b"a", &[1; 420_000]);
    put(&engine, b"b", &[2; 200_000]);
    assert_eq!(pieces(&engine), 3 + 1);
    put(&engine, b"a", &[3; 250_000]);
    assert_eq!(pieces(&engine), 2 + 1);
    drop(engine);
    engine = self::engine(dir.path());
    put(&engine, b"a", b"small");
    assert_eq!(pieces(&engine), 1);
    for _ in 0..4 {
        put(&engine, b"c", &[4; 420_000]);
    }
    assert_eq!(engine.get(b"b").unwrap().unwrap(), vec![2; 200_000], "its id was used again");
    let mut batch = Batch::default();
    batch.put("b", vec![5; 300_000]);
    batch.delete("b");
    batch.delete("c");
    engine.write(&batch).unwrap();
    assert_eq!(pieces(&engine), 0);
    assert_eq!(scan(&engine, &all(), Direction::Forward).len(), 1);
}

#[test]
fn a_missing_piece_is_corruption_and_names_the_key() {
    let dir = TempDir::new().unwrap();
    let engine = engine(dir.path());
    put(&engine, &[0xab], &[1; 420_000]);
    let open = engine.slot.get().unwrap();
    open.db.remove(piece_key(1, 1)).unwrap();
    let error = engine.get(&[0xab]).unwrap_err();
    assert!(
        matches!(&error, Error::Corruption { place, .. } if place.ends_with("key ab")),
        "{error}"
    );
    for garbage in [&[][..], &[2], &[PIECES, 0]] {
        open.db.insert(b"k", garbage).unwrap();
        assert!(matches!(engine.get(b"k"), Err(Error::Corruption { .. })), "{garbage:?}");
    }
}

#[test]
fn no_blob_is_ever_written() {
    let dir = TempDir::new().unwrap();
    let engine = engine(dir.path());
    // Values just below and far above the size of a piece, next to each other and overwritten, so
    // that full leaves are written.
    for n in 0..90u32 {
        let len = if n % 2 == 0 { PIECE_BYTES - 1 } else { 2 * PIECE_BYTES };
        let key = (n % 40).to_be_bytes().to_vec();
        engine.write(&puts([(key, vec![n as u8; len])])).unwrap();
    }
    engine.flush().unwrap();
    assert_eq!(fs::read_dir(dir.path().join("data/blobs")).unwrap().count(), 0);
}

/// Copies a directory of files and of directories of files.
fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_dir(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), &to).unwrap();
        }
    }
}

#[test]
fn a_killed_process_leaves_a_prefix_with_all_flushed_batches() {
    let live = TempDir::new().unwrap();
    let engine = open_small(live.path(), EngineKind::Sled).engine;
    for n in 1..=20u8 {
        let items = [(vec![1, n], vec![n; 6_000]), (vec![2, n], vec![n; 210_000])];
        engine.write(&puts(items.into_iter().chain([(b"mark".to_vec(), vec![n])]))).unwrap();
        let flushed = n / 10 * 10;
        if n == flushed {
            engine.flush().unwrap();
        } else if n % 10 != 5 {
            continue;
        }
        let copy = TempDir::new().unwrap();
        copy_dir(live.path(), copy.path());
        let opened = open_small(copy.path(), EngineKind::Sled);
        assert!(opened.trusted, "the machine did not die");
        let mark = opened.engine.get(b"mark").unwrap().map_or(0, |value| value[0]);
        assert!((flushed..=n).contains(&mark), "batch {n}: {mark}");
        let mut found = scan(&*opened.engine, &all(), Direction::Forward);
        found.retain(|(key, _)| key != "mark");
        assert_eq!(found.len(), 2 * usize::from(mark), "batch {n}");
        assert!(found.iter().all(|(key, value)| value.iter().all(|byte| *byte == key[1])));
    }
}

#[test]
fn an_engine_that_was_open_when_the_machine_died_is_not_trusted() {
    let dir = TempDir::new().unwrap();
    let opened = || open(dir.path(), EngineKind::Sled, &EngineOptions::within(0)).unwrap().trusted;
    assert!(opened(), "a new engine is trusted");
    assert!(opened(), "a cleanly closed engine is trusted");
    fs::write(dir.path().join("boot"), "another boot\n").unwrap();
    assert!(!opened());
    assert!(!opened(), "a clean close does not restore trust");
    trust(dir.path()).unwrap();
    assert!(opened());
    trust(dir.path()).unwrap();
}

#[test]
fn an_engine_that_could_not_be_synced_is_not_trusted() {
    let dir = TempDir::new().unwrap();
    let mut engine = engine(dir.path());
    put(&engine, b"a", b"1");
    engine.flush().unwrap();
    let mut open = OpenDatabase::new(&dir.path().join("other"), &EngineOptions::within(0)).unwrap();
    // Replace the data file by `/dev/null`, because syncing it fails.
    open.file = File::open("/dev/null").unwrap();
    engine.slot = Slot::new(open);
    let failed = engine.flush().unwrap_err();
    let mut batch = Batch::default();
    batch.put("b", "2");
    for result in [engine.flush(), engine.write(&batch), engine.reopen()] {
        assert_eq!(result, Err(failed.clone()));
    }
    drop(engine);
    assert!(!self::engine(dir.path()).boot.trusted());
}

#[test]
fn a_damaged_page_is_found_and_recorded() {
    let dir = TempDir::new().unwrap();
    let items = || (0..5000u32).map(|n| (n.to_be_bytes().to_vec(), vec![7; 8_000]));
    let engine = self::engine(dir.path());
    for item in items() {
        engine.write(&puts([item])).unwrap();
    }
    engine.flush().unwrap();
    assert_eq!(engine.find_damage(), Ok(None));
    let file = file_of(dir.path());
    let data = fs::OpenOptions::new().write(true).open(&file).unwrap();
    // Damage many places to hit a live page, because most of the file holds obsolete ones.
    for at in (0..data.metadata().unwrap().len() * 3 / 4).step_by(64 << 10) {
        data.write_all_at(&[0x55; 100], at + 5_000).unwrap();
    }

    let failed = items().find_map(|item| engine.write(&puts([item])).err());
    assert!(matches!(failed, Some(Error::Engine(_))), "{failed:?}");
    let damage = engine.find_damage().unwrap().expect("damage");
    assert_eq!((&damage.file, noted_damage(dir.path())), (&file, Some(damage.message)));
}

#[test]
fn an_engine_that_cannot_be_read_is_recorded_as_damaged() {
    let dir = TempDir::new().unwrap();
    drop(engine(dir.path()));
    fs::write(dir.path().join("data/conf"), "these are no settings").unwrap();
    let refused = SledEngine::new(dir.path(), &EngineOptions::within(0)).err();
    assert!(matches!(refused, Some(Error::Corruption { .. })), "{refused:?}");
    assert!(noted_damage(dir.path()).is_some());
}

#[test]
fn the_boot_is_recorded_while_the_engine_is_open() {
    let dir = TempDir::new().unwrap();
    let begin = |boot: Option<&str>| Boot::begin_at(dir.path(), boot.map(str::to_owned)).unwrap();
    let first = begin(Some("boot 1"));
    assert!(first.trusted());
    assert!(begin(Some("boot 1")).trusted(), "only the process was killed");
    first.end(dir.path()).unwrap();
    let second = begin(Some("boot 2"));
    assert!(second.trusted(), "the engine had been closed");
    let third = begin(Some("boot 3"));
    assert!(!third.trusted());
    third.end(dir.path()).unwrap();
    assert!(!begin(Some("boot 3")).trusted());
    trust(dir.path()).unwrap();
    assert!(begin(None).trusted());
    assert!(!begin(None).trusted(), "without boot ids, an unclean stop counts as a power loss");
}

#[test]
fn a_directory_has_one_engine_at_a_time() {
    let dir = TempDir::new().unwrap();
    let first = open_small(dir.path(), EngineKind::Sled);
    put(&*first.engine, b"a", b"1");
    let second = open(dir.path(), EngineKind::Sled, &EngineOptions::within(0));
    assert!(matches!(second, Err(Error::Io { .. })), "{second:?}");
    drop(first);
    let third = open_small(dir.path(), EngineKind::Sled);
    assert_eq!(third.engine.get(b"a").unwrap().as_deref(), Some(&b"1"[..]));
}

#[test]
fn a_batch_waits_while_writes_are_blocked() {
    let dir = TempDir::new().unwrap();
    let engine = engine(dir.path());
    put(&engine, b"z", b"old");
    let (done, is_done) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let held = engine.hold_writes();
        scope.spawn(|| {
            let mut batch = Batch::default();
            batch.put("a", "new");
            batch.delete("z");
            engine.write(&batch).unwrap();
            done.send(()).unwrap();
        });
        assert!(is_done.recv_timeout(Duration::from_millis(50)).is_err());
        assert_eq!(scan(&engine, &all(), Direction::Forward).len(), 1);
        assert_eq!(engine.get(b"z").unwrap().unwrap(), "old");
        drop(held);
        is_done.recv().unwrap();
    });
    assert_eq!(scan(&engine, &all(), Direction::Forward).len(), 1);
}

#[test]
fn a_reopening_does_not_block_the_write_that_it_waits_for() {
    let dir = TempDir::new().unwrap();
    let engine = engine(dir.path());
    // A write borrows the database, and then locks `last_id`.
    let borrowed = engine.slot.get().unwrap();
    std::thread::scope(|scope| {
        let reopening = scope.spawn(|| engine.reopen());
        while engine.slot.get().is_ok() && !reopening.is_finished() {
            std::thread::yield_now();
        }
        drop(engine.last_id.lock());
        drop(borrowed);
        reopening.join().unwrap().unwrap();
    });
}
