use std::fs;
use std::sync::mpsc::channel;

use stator_test_support::wait::{PATIENCE, eventually};
use tokio::time::Instant;

use super::*;

/// Replaces the fault file.
fn write_faults(file: &Path, text: &str) {
    let new = file.with_extension("new");
    fs::write(&new, text).expect("written");
    fs::rename(&new, file).expect("replaced");
}

fn of(file: &Path) -> Result<Faults, String> {
    Faults::of(&NodeConfig { faults: Some(file.to_owned()), ..NodeConfig::default() })
}

#[test]
fn faults_follow_changes_of_the_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("faults.toml");
    write_faults(&file, "");
    let faults = of(&file).expect("an empty file is valid");
    let (failed, failure) = channel();
    let fatal: Fatal = Arc::new(move |why| failed.send(why).expect("heard"));
    faults.follow(&fatal).expect("a thread");
    let clock = faults.clock();
    let behind = || RealClock.wall_ms().saturating_sub(clock.wall_ms());
    assert!(behind() < 60_000 && !faults.is_disk_full());
    faults.before_create().expect("there is room");

    write_faults(&file, "sync_delay_ms = 80\ndisk_full = true\nwall_clock_offset_ms = -7200000");
    assert!(eventually(|| faults.is_disk_full()), "the disk is full");
    assert!(behind() > 7_000_000);
    let full = faults.before_create().expect_err("no room");
    assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    let begun = Instant::now();
    faults.before_sync();
    assert!(begun.elapsed() >= Duration::from_millis(80));

    write_faults(&file, "");
    assert!(eventually(|| faults.before_create().is_ok()), "there is room again");
    assert!(behind() < 60_000);

    write_faults(&file, "disk_ful = true");
    let why = failure.recv_timeout(PATIENCE).expect("the node should fail");
    assert!(why.contains("invalid file of faults") && why.contains("disk_ful"), "{why}");
}

#[test]
fn a_node_does_not_start_with_an_invalid_fault_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("faults.toml");
    assert!(of(&file).is_err_and(|why| why.contains("invalid file of faults")), "it is not there");
    write_faults(&file, "sync_delay_ms = 'long'");
    assert!(of(&file).is_err_and(|why| why.contains("sync_delay_ms") || why.contains("invalid")));
}
