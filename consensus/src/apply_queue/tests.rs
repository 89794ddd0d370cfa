use super::*;

#[test]
fn a_job_frees_its_bytes_once_its_last_entry_is_applied() {
    let mut apply_queue = ApplyQueue::new(10, 12);
    assert!(apply_queue.can_enqueue(100) && !apply_queue.is_nearly_applied(100));
    apply_queue.enqueue(12, 150);
    apply_queue.commit(13, 20);
    assert!(!apply_queue.can_enqueue(100), "the queue is full");
    assert!(apply_queue.apply(11) && apply_queue.bytes() == 150);
    assert!(apply_queue.apply(12) && apply_queue.bytes() == 0);
    assert!(apply_queue.can_enqueue(100));
}

#[test]
fn committed_entries_count_until_they_are_applied() {
    let mut apply_queue = ApplyQueue::new(10, 10);
    apply_queue.commit(12, 30);
    apply_queue.commit(12, 30);
    assert_eq!(apply_queue.backlog(), 30, "counted once");
    apply_queue.enqueue(11, 10);
    assert_eq!(apply_queue.backlog(), 30);
    assert!(apply_queue.apply(11) && apply_queue.backlog() == 20);
    // Enqueue more bytes than `commit` counted, which can happen after a restart.
    apply_queue.enqueue(12, 50);
    assert!(apply_queue.apply(12) && apply_queue.backlog() == 0);
    apply_queue.commit(13, 5);
    apply_queue.lose_snapshot();
    assert_eq!(apply_queue.backlog(), 0, "nothing can be applied");
    apply_queue.reset(20);
    assert_eq!(apply_queue.backlog(), 0);
}

#[test]
fn late_reports_for_an_earlier_instance_are_ignored() {
    let mut apply_queue = ApplyQueue::new(10, 12);
    assert!(!apply_queue.apply(12), "never queued");
    apply_queue.enqueue(12, 1);
    assert!(apply_queue.apply(12));
    assert!(!apply_queue.apply(11), "late");
}

#[test]
fn only_applied_entries_become_durable() {
    let mut apply_queue = ApplyQueue::new(10, 12);
    apply_queue.flush(12);
    assert_eq!(apply_queue.durable(), 10);
}

#[test]
fn jobs_from_before_a_snapshot_may_end_after_it() {
    let mut apply_queue = ApplyQueue::new(10, 12);
    apply_queue.enqueue(12, 100);
    apply_queue.reset(40);
    assert_eq!(apply_queue.bytes(), 0);
    assert!(apply_queue.apply(12), "it came before the snapshot");
    assert!(apply_queue.apply(40));
}
