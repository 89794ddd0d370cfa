use futures::FutureExt as _;

use super::*;

fn at(schedule: &Schedule, micros: u64) -> Instant {
    schedule.start + Duration::from_micros(micros)
}

#[test]
fn operations_are_due_evenly() {
    let schedule = Schedule::new(Instant::now() + Duration::from_secs(60), 1000.0);
    assert_eq!(schedule.due(0), schedule.start);
    assert_eq!(schedule.due(2500), at(&schedule, 2_500_000));
    assert_eq!(schedule.due_by(schedule.start - Duration::from_secs(1)), 0);
    assert_eq!(schedule.due_by(schedule.start), 1);
    assert_eq!(schedule.due_by(at(&schedule, 999)), 1);
    assert_eq!(schedule.due_by(at(&schedule, 1000)), 2);
    assert_eq!(schedule.due_by(at(&schedule, 2_500_000)), 2501);
}

#[test]
fn due_by_agrees_with_due() {
    for per_second in [0.3, 7.0, 333.3, 81_234.5] {
        let schedule = Schedule::new(Instant::now(), per_second);
        for number in [0, 1, 2, 3, 10, 999, 100_003] {
            let due = schedule.due(number);
            assert_eq!(schedule.due_by(due), number + 1, "{number} at {per_second}/s");
            if number > 0 {
                assert_eq!(schedule.due_by(due - Duration::from_nanos(1)), number);
            }
        }
    }
}

#[test]
fn late_clients_receive_the_due_times() {
    let start = Instant::now();
    let after = |millis| start + Duration::from_millis(millis);
    let open = Open::new(Schedule::new(start, 100.0), after(200));
    let mut released = 0;
    assert_eq!(open.release_due(&mut released, start), Some(Duration::from_millis(10)));
    assert_eq!(open.next().now_or_never(), Some(Some(start)));
    assert_eq!(open.next().now_or_never(), None, "nothing else is due");
    // No client takes an operation for 65 ms. Operations that became due meanwhile must keep their
    // original due times.
    assert_eq!(open.release_due(&mut released, after(65)), Some(Duration::from_millis(5)));
    for number in 1..6 {
        assert_eq!(open.next().now_or_never(), Some(Some(after(10 * number))));
    }
    assert_eq!(open.release_due(&mut released, after(350)), None);
    assert_eq!(open.next().now_or_never(), Some(None), "the run has ended");
    let backlog = open.backlog();
    assert_eq!(backlog.first(), Some(&after(60)));
    assert_eq!(backlog.len(), 15, "due at 60, 70 ... 200 ms");
}

/// A run length that a test never reaches, even on a slow machine.
const FAR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn due_operations_are_released_until_the_end() {
    let start = Instant::now();
    let pace = Arrivals::start(start, start + FAR, Some(100.0));
    for number in 0..3 {
        assert_eq!(pace.next().await, Some(start + Duration::from_millis(10 * number)));
    }
    assert_eq!(Arrivals::start(start, start, Some(100.0)).next().await, None);
}

#[tokio::test]
async fn a_closed_loop_starts_operations_at_once_until_the_end() {
    let start = Instant::now();
    let pace = Arrivals::start(start, start + FAR, None);
    assert!(pace.next().await.is_some_and(|started| started >= start));
    let pace = Arrivals::start(start, start, None);
    assert_eq!(pace.next().await, None);
    assert!(pace.backlog().is_empty());
}
