use super::*;

fn no_index(_: &mut &str, _: &ReadIndexRequest) -> u64 {
    0
}

#[test]
fn a_reader_that_arrives_late_waits_for_the_next_request() {
    let mut reads = ReadIndexQueue::new(4, |_| 1);
    reads.wait("early");
    let first = reads.next_request(3, 100, 0).expect("a request");
    reads.wait("late");
    assert_eq!(reads.next_request(3, 110, 1), None, "one in flight");
    reads.confirm(&first.context(), 20, no_index);
    assert!(reads.ready(19).is_empty());
    assert_eq!(reads.ready(20), ["early"]);
    let second = reads.next_request(3, 120, 2).expect("a request");
    reads.confirm(&second.context(), 20, no_index);
    assert_eq!(reads.bytes(), 1);
    assert_eq!(reads.ready(20), ["late"]);
    assert_eq!((reads.len(), reads.bytes()), (0, 0));
}

#[test]
fn a_late_answer_confirms_only_the_readers_before_its_request() {
    let mut reads = ReadIndexQueue::new(4, |_| 1);
    reads.wait("early");
    let first = reads.next_request(3, 100, 0).expect("a request");
    reads.wait("late");
    let again = reads.next_request(3, 300, 4).expect("a repeated request");
    for _duplicate in 0..2 {
        reads.confirm(&first.context(), 20, |_, request| {
            assert_eq!(request.requested_ns, 100, "a lease counts from the answered request");
            0
        });
    }
    assert_eq!(reads.ready(21), ["early"]);
    reads.confirm(&again.context(), 21, no_index);
    assert_eq!(reads.ready(21), ["late"]);
}

#[test]
fn the_answer_to_a_repeat_confirms_the_readers_of_lost_requests() {
    let mut reads = ReadIndexQueue::new(4, |_| 1);
    reads.wait("reader");
    let requests: Vec<_> = (0..20).filter_map(|at| reads.next_request(3, at, 4 * at)).collect();
    assert_eq!(reads.in_flight.len(), IN_FLIGHT_MAX);
    reads.confirm(&requests[18].context(), 20, no_index);
    assert_eq!(reads.ready(20), ["reader"]);
    assert!(!reads.is_in_flight(), "nobody waits for the last repeat");
}

#[test]
fn expired_readers_are_removed_in_every_state() {
    let mut reads = ReadIndexQueue::new(4, |_| 1);
    reads.admit(50, "confirmed");
    reads.wait("awaiting quorum");
    reads.next_request(3, 100, 0).expect("a request");
    reads.wait("queued");
    reads.wait("not expired");
    let mut expired = reads.expire(|reader| *reader != "not expired");
    expired.sort_unstable();
    assert_eq!(expired, ["awaiting quorum", "confirmed", "queued"]);
    assert_eq!((reads.len(), reads.bytes()), (1, 1));
    assert_eq!(reads.abandon(), ["not expired"]);
    assert_eq!(reads.bytes(), 0);
}

#[test]
fn a_reader_waits_for_its_additional_index() {
    let mut reads = ReadIndexQueue::new(4, |_| 1);
    reads.wait("outcome");
    let request = reads.next_request(3, 100, 0).expect("a request");
    reads.confirm(&request.context(), 20, |_, _| 25);
    assert!(reads.ready(24).is_empty());
    assert_eq!(reads.ready(25), ["outcome"]);
}
