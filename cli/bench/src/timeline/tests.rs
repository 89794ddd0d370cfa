use super::*;

fn window(seconds: u64) -> Window {
    let start = Instant::now() + Duration::from_secs(100);
    Window { start, end: start + Duration::from_secs(seconds) }
}

#[test]
fn operations_count_in_the_slice_in_which_they_end() {
    let window = window(3);
    let timeline = Timeline::new(window);
    assert_eq!((timeline.width(), timeline.slices().len()), (Duration::from_millis(500), 6));
    let at = |ms| window.start + Duration::from_millis(ms);
    let before = window.start - Duration::from_millis(10);
    let (mut one, mut two) = (timeline.recorder(), timeline.recorder());
    one.ended(before, before, true);
    one.ended(before, at(490), true);
    one.ended(at(490), at(1_200), true);
    two.ended(at(0), at(10), true);
    two.ended(at(10), at(1_400), false);
    two.ended(at(1_400), at(3_000), true);
    drop((one, two));
    let slices = timeline.slices();
    let done: Vec<_> = slices.iter().map(|slice| slice.done).collect();
    assert_eq!(done, [2, 0, 1, 0, 0, 0]);
    assert_eq!(slices.iter().map(|slice| slice.errors).sum::<u64>(), 1);
    assert!((slices[0].latencies.max_ms() - 10.0).abs() < 1.0, "without the one from the warm-up");
    assert!((slices[2].latencies.max_ms() - 710.0).abs() < 10.0);
}

#[test]
fn a_long_run_has_a_limited_number_of_slices() {
    let timeline = Timeline::new(window(86_400));
    assert_eq!(timeline.slices().len(), 240);
}
