//! Reads during writes, and while an engine is reopened.

use super::*;

/// Writes batches one after another while some threads read. The first batch is written before they
/// start.
fn read_during_writes(
    engine: &dyn Engine,
    mut batches: impl Iterator<Item = Batch> + Send,
    readers: usize,
    read: impl Fn() + Sync,
) {
    engine.write(&batches.next().expect("a batch")).unwrap();
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..readers {
            scope.spawn(|| {
                while !done.load(Ordering::Acquire) {
                    read();
                }
            });
        }
        for batch in batches {
            engine.write(&batch).unwrap();
        }
        done.store(true, Ordering::Release);
    });
}

/// The writer gives many keys the same value in each batch, and two of the values are large.
/// Readers compare two values.
pub(super) fn isolated_reads_never_see_half_of_a_batch(fixture: &mut Fixture) {
    const KEYS: u8 = 40;
    const BATCHES: u8 = 120;
    let engine = fixture.engine();
    let batch = |n: u8| {
        let small = (0..KEYS).map(move |key| (vec![1, key], vec![n; 10]));
        small.chain([(vec![0], vec![n; 250_000]), (vec![2], vec![n; 5_000])])
    };
    let batches = (0..=BATCHES).map(|n| puts(batch(n)));
    read_during_writes(&**engine, batches, 2, || {
        for key in [&[0][..], &[2]] {
            let value = engine.get(key).unwrap().unwrap();
            assert!(value.iter().all(|&byte| byte == value[0]), "half a value");
        }
        let Some(snapshot) = engine.snapshot() else { return };
        let [earlier, later] = [0, 2].map(|key| engine.get(&[key]).unwrap().unwrap()[0]);
        assert!(later >= earlier, "two gets see half a batch");
        let found = scan(&*snapshot, &all(), Direction::Forward);
        assert_eq!(found.len(), usize::from(KEYS) + 2);
        let first = found[0].1[0];
        assert!(found.iter().all(|(_, value)| value[0] == first), "half a batch");
        let value = snapshot.get(&[2]).unwrap().unwrap();
        assert_eq!(value[0], first, "a get and a scan of one snapshot disagree");
    });
    assert_eq!(engine.get(&[1, 7]).unwrap().unwrap()[0], BATCHES);
}

/// If one kind of read has shown a value, later reads of the other kinds show it, too, even while a
/// batch is being written.
pub(super) fn no_read_is_older_than_one_before_it(fixture: &mut Fixture) {
    const KEYS: u16 = 600;
    const BATCHES: u8 = 60;
    let engine = fixture.engine();
    let batch = |n: u8| (0..KEYS).map(move |key| (key.to_be_bytes().to_vec(), vec![n; 20]));
    // Read the first key of each batch, which could become visible while the rest is still being
    // written.
    let key = 0u16.to_be_bytes();
    let only = KeyRange {
        start: Bytes::copy_from_slice(&key),
        end: Some(Bytes::copy_from_slice(&1u16.to_be_bytes())),
    };
    let batches = (0..=BATCHES).map(|n| puts(batch(n)));
    read_during_writes(&**engine, batches, 1, || {
        let got = engine.get(&key).unwrap().unwrap()[0];
        let scanned = scan(&**engine, &only, Direction::Forward)[0].1[0];
        assert!(scanned >= got, "a scan shows {scanned}, and a get before it {got}");
        let Some(snapshot) = engine.snapshot() else { return };
        let kept = snapshot.get(&key).unwrap().unwrap()[0];
        assert!(kept >= scanned, "a snapshot shows {kept}, and a scan before it {scanned}");
        assert!(engine.get(&key).unwrap().unwrap()[0] >= kept);
    });
}

pub(super) fn an_engine_is_reopened_in_place(fixture: &mut Fixture) {
    let engine = Arc::clone(fixture.engine());
    put(&*engine, b"a", &vec![1; 300_000]);
    engine.flush().unwrap();
    let snapshot = engine.snapshot();
    for _ in 0..2 {
        engine.reopen().unwrap();
        assert_eq!(engine.get(b"a").unwrap().map(|value| value.len()), Some(300_000));
    }
    put(&*engine, b"b", &vec![2; 300_000]);
    assert_eq!(scan(&*engine, &all(), Direction::Forward).len(), 2);
    // An older snapshot may return its old data, or an error.
    if let Some(snapshot) = snapshot {
        match snapshot.get(b"b") {
            Ok(value) => assert_eq!(value, None),
            Err(error) => assert!(matches!(error, Error::Engine(_)), "{error}"),
        }
    }
    engine.flush().unwrap();
    drop(engine);
    fixture.restart();
    assert_eq!(scan(&**fixture.engine(), &all(), Direction::Forward).len(), 2);
}

pub(super) fn reads_are_correct_or_refused_during_a_reopening(fixture: &mut Fixture) {
    let engine = fixture.engine();
    put(&**engine, b"a", b"1");
    engine.flush().unwrap();
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Acquire) {
                match engine.get(b"a") {
                    Ok(found) => assert_eq!(found.as_deref(), Some(&b"1"[..])),
                    Err(error) => assert!(matches!(error, Error::Engine(_)), "{error}"),
                }
            }
        });
        for _ in 0..3 {
            engine.reopen().unwrap();
        }
        done.store(true, Ordering::Release);
    });
    assert_eq!(scan(&**engine, &all(), Direction::Forward).len(), 1);
}
