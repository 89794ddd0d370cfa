use v1::WorkState::{NearLoss, Paused, Queued, Running, Stuck};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn feed(target: u64, position: u64) -> Work {
    let mut work = Work::new(WorkKind::Index, "music", "by-year", position);
    (work.id.group, work.id.target) = (Some(1), Some(target));
    work
}

#[derive(Default)]
struct Clocked {
    account: Account,
    now: Duration,
}

impl Clocked {
    /// Updates the account each second. `all` gets the seconds since the first update.
    fn run(&mut self, seconds: u64, all: impl Fn(u64) -> Vec<Work>) -> Vec<WorkReport> {
        for _ in 0..seconds {
            self.account.update(all(self.now.as_secs()), |_| true, self.now);
            self.now += SECOND;
        }
        self.account.reports(7, self.now, 0)
    }

    fn state(&mut self, seconds: u64, work: impl Fn(u64) -> Work) -> v1::WorkState {
        self.run(seconds, |second| vec![work(second)])[0].state()
    }
}

#[test]
fn one_dead_feed_among_34_is_stuck() {
    let all =
        |second| Vec::from_iter((0..34).map(|to| feed(to, if to == 31 { 5 } else { second })));
    let mut node = Clocked::default();
    assert_eq!(node.run(60, all)[0].state(), Running);
    let [report] = &node.run(1, all)[..] else { panic!("one report for the index") };
    assert_eq!((report.state(), report.workers, report.target_group), (Stuck, 1, Some(31)));
    assert_eq!((report.stalled_ms, report.node_id), (60_000, 7));
    assert_eq!(node.run(1, |_| Vec::new()), []);
}

#[test]
fn a_retry_is_no_advance_and_slow_progress_is_one() {
    assert_eq!(Clocked::default().state(70, |second| feed(1, second % 5)), Stuck);
    assert_eq!(Clocked::default().state(600, |second| feed(1, second / 59)), Running);
}

#[test]
fn a_wait_in_a_queue_neither_counts_nor_ends_a_stall() {
    let mut node = Clocked::default();
    assert_eq!(node.state(31, |_| feed(1, 0)), Running);
    assert_eq!(node.state(600, |_| feed(1, 0).queued_if(true)), Queued);
    assert_eq!(node.state(29, |_| feed(1, 0)), Running);
    assert_eq!(node.state(1, |_| feed(1, 0)), Stuck);
}

#[test]
fn a_pause_is_an_alarm_only_near_a_loss() {
    let paused = |loss_percent| {
        let mut work = feed(1, 0);
        (work.state, work.loss_percent) = (WorkState::Paused, loss_percent);
        work
    };
    let mut node = Clocked::default();
    assert_eq!(node.state(600, |_| paused(74)), Paused);
    assert_eq!(node.state(1, |_| paused(75)), NearLoss);
    assert_eq!(node.state(59, |_| feed(1, 0)), Running, "after the pause");
}

#[test]
fn the_usual_interval_does_not_count() {
    let mut windowed = feed(1, 0);
    windowed.interval = 300 * SECOND;
    let mut node = Clocked::default();
    assert_eq!(node.state(360, |_| windowed.clone()), Running);
    assert_eq!(node.state(1, |_| windowed.clone()), Stuck);
}

#[test]
fn a_new_leader_continues_a_stall_unless_it_has_advanced() {
    let mut old = Clocked::default();
    assert_eq!(old.state(10, |_| feed(1, 9)), Running);
    assert_eq!(old.account.stalls().count(), 0, "a short stall costs no write");
    old.state(60, |_| feed(1, 9));
    for (advances, expected) in [(false, Stuck), (true, Running)] {
        let mut new = Clocked::default();
        new.state(4, |second| feed(1, u64::from(advances && second > 0)));
        assert_eq!(new.account.awaits_inheritance(), !advances);
        new.account
            .inherit(|work| old.account.stalls().find(|it| it.0.id == work.id).map(|it| it.1));
        assert_eq!(new.state(1, |_| feed(1, u64::from(advances))), expected);
        assert!(!new.account.awaits_inheritance());
    }
}

#[test]
fn a_paused_process_stalls_no_worker_but_an_outdated_account_is_stuck() {
    let mut node = Clocked::default();
    node.state(1, |_| feed(1, 0));
    node.now += 3600 * SECOND;
    let outdated = &node.run(0, |_| Vec::new())[0];
    assert_eq!((outdated.state(), &*outdated.name), (Stuck, "the account of work"));
    assert_eq!(node.state(1, |_| feed(1, 0)), Running);
}
