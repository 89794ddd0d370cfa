//! An engine that fails on a full disk, and waits for space.

use super::*;

/// A failed engine must be reopened below `min_free`, because only its own compactions may be able
/// to free space.
#[test]
fn an_engine_on_a_nearly_full_disk_is_reopened_to_merge_files() {
    let free = Arc::new(AtomicUsize::new(0));
    let measured = free.clone();
    let room = DiskSpace::new(Some(std::env::temp_dir()), 8 << 20, Arc::new(RealClock));
    let room = room.with_free_bytes(move |_| Ok(measured.load(Ordering::SeqCst) as u64));
    let room = Arc::new(room);
    let mut fixture = Fixture::start_in(room.clone(), true, None);
    fixture.fail_next(Fails::Before);
    fixture.apply(11);
    eventually("it waits", || room.reads_refusal().is_some());
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(fixture.reopened(), 0, "there is no room to open it, so it stays readable");
    free.store(1 << 20, Ordering::SeqCst);
    eventually("it is reopened", || fixture.reopened() == 1 && room.reads_refusal().is_none());
    fixture.apply(12);
    fixture.await_applied(12);
    fixture.mailbox.0.close();
    fixture.thread.join().expect("the thread should not panic");
}

#[test]
fn a_replica_is_removed_while_the_engine_waits_for_room() {
    let dir = tempfile::tempdir().expect("a directory");
    // Require more free space than any disk has, so that the disk counts as full.
    let (dir, min_free) = (dir.path().to_owned(), u64::MAX / 2);
    let room = Arc::new(DiskSpace::new(Some(dir), min_free, Arc::new(RealClock)));
    let fixture = Fixture::start_in(room.clone(), true, None);
    fixture.fail_next(Fails::Before);
    fixture.apply(11);
    eventually("it waits", || room.reads_refusal().is_some());
    fixture.apply(12);
    let is_removed = Arc::new(AtomicBool::new(false));
    let removed = is_removed.clone();
    let done = Box::new(move || removed.store(true, Ordering::SeqCst));
    fixture.mailbox.0.push(ApplyEvent::Remove { group: GROUP, done });
    eventually("it is removed", || is_removed.load(Ordering::SeqCst));
    assert!(room.reads_refusal().is_some() && fixture.reopened() == 0);
    fixture.mailbox.0.close();
    fixture.thread.join().expect("the thread should not panic");
}
