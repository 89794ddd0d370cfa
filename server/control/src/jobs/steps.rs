//! Starts and retries the steps of one job.
//!
//! All steps run inside the job's task, so none outlives it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use prometheus_client::metrics::counter::Counter;
use stator_model::error::ErrorCode;
use stator_model::{Error, Result};
use tokio::time::Instant;

use super::observer::{Failing, ObservedJob, WHOLE_JOB};
use super::{Concurrency, Job};

/// A pause that grows is the duration of the failures, divided by this.
const RETRY_PAUSE_DIVISOR: u32 = 16;

/// The memory of a record, and the result of its step.
type Stepped<J> = (<J as Job>::Memory, Result<bool>);

/// The steps of a job, by the names of their records.
pub(super) struct Steps<'a, J: Job> {
    job: &'a ObservedJob<J>,
    failures: &'a Counter,
    running: BTreeMap<String, BoxFuture<'a, Stepped<J>>>,
    memories: BTreeMap<String, J::Memory>,
    /// Whether a step of this pass has left something to do.
    has_work: bool,
}

impl<'a, J: Job> Steps<'a, J> {
    pub(super) fn new(job: &'a ObservedJob<J>, failures: &'a Counter) -> Self {
        let (running, memories) = Default::default();
        Self { job, failures, running, memories, has_work: false }
    }

    /// Starts the next step for each record. Returns whether nothing is left to do.
    pub(super) async fn pass(&mut self) -> bool {
        let ObservedJob { job, state, .. } = self.job;
        let records = match self.run_during(job.list()).await {
            Ok(records) => records,
            Err(error) => {
                self.record_failure(WHOLE_JOB, &error);
                return false;
            }
        };
        let listed: BTreeSet<_> = records.iter().map(|(name, _)| name).collect();
        self.memories.retain(|name, _| listed.contains(name));
        state.lock().failing.retain(|name, it| {
            let has_recovered = self.running.contains_key(name) && it.is_old();
            listed.contains(name) && !has_recovered
        });
        self.has_work = false;
        let (at_once, left_running) = match J::CONCURRENCY {
            Concurrency::AtMost(count) => (count, 0),
            Concurrency::AcrossPasses => (usize::MAX, usize::MAX),
        };
        let must_wait = |it: &Failing| {
            let grown = ((it.last - it.first) / RETRY_PAUSE_DIVISOR).min(J::RETRY_PAUSE_MAX);
            it.last.elapsed() < grown.max(J::RETRY_PAUSE)
        };
        for (name, record) in records {
            if self.running.contains_key(&name) {
                continue;
            }
            match state.lock().failing.get_mut(&name) {
                Some(failing) if must_wait(failing) => continue,
                Some(failing) => failing.is_running = true,
                None => {}
            }
            let mut memory = self.memories.remove(&name).unwrap_or_default();
            let step = async move {
                let result = job.step(record, &mut memory).await;
                (memory, result)
            };
            self.running.insert(name, step.boxed());
            self.run_until_at_most(at_once - 1).await;
        }
        self.run_until_at_most(left_running).await;
        !self.has_work && self.running.is_empty() && state.lock().failing.is_empty()
    }

    /// Waits for `other`, and lets the steps continue meanwhile.
    pub(super) async fn run_during<T>(&mut self, other: impl Future<Output = T>) -> T {
        let mut other = pin!(other);
        poll_fn(|cx| {
            self.poll_steps(cx);
            other.as_mut().poll(cx)
        })
        .await
    }

    async fn run_until_at_most(&mut self, count: usize) {
        poll_fn(|cx| {
            self.poll_steps(cx);
            if self.running.len() <= count { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn poll_steps(&mut self, cx: &mut Context<'_>) {
        let mut ended = Vec::new();
        self.running.retain(|name, step| {
            step.poll_unpin(cx).map(|stepped| ended.push((name.clone(), stepped))).is_pending()
        });
        for (name, (memory, result)) in ended {
            self.has_work |= result != Ok(true);
            self.job.state.lock().beats += 1;
            match result {
                Ok(is_done) => self.record_success(&name, is_done),
                Err(error) => self.record_failure(&name, &error),
            }
            self.memories.insert(name, memory);
        }
    }

    fn record_success(&self, record: &str, is_done: bool) {
        let failing = &mut self.job.state.lock().failing;
        match failing.get_mut(record) {
            Some(it) if !is_done && !it.is_old() => it.is_running = false,
            _ => drop(failing.remove(record)),
        }
    }

    fn record_failure(&self, record: &str, error: &Error) {
        self.failures.inc();
        let (task, last, mut state) = (self.job.name, Instant::now(), self.job.state.lock());
        let first = state.failing.get(record).map(|it| it.first);
        let is_store = error.code() == Some(ErrorCode::BackupStoreUnavailable);
        if first.is_none() && record == WHOLE_JOB && !is_store {
            tracing::warn!(task, %error, "cannot read the catalog");
        } else {
            tracing::debug!(task, record, %error, "a step has failed: will retry");
        }
        let (first, error) = (first.unwrap_or(last), error.message().to_owned());
        state.failing.insert(record.to_owned(), Failing { first, last, error, is_running: false });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use stator_replicas::work::WorkState;
    use tokio::sync::watch;
    use tokio::time::sleep;

    use super::*;
    use crate::jobs::{TableMirror, Work};
    use crate::work::JobObserver as _;

    /// Each record names what its step does. The memory counts the steps.
    struct Scripted<const IS_LONG: bool>(watch::Sender<Vec<&'static str>>);

    impl<const IS_LONG: bool> Job for Scripted<IS_LONG> {
        type Record = &'static str;
        type Memory = u32;
        const INTERVAL: Duration = Duration::from_secs(1);
        const RETRY_PAUSE: Duration = Duration::from_secs(9);
        const RETRY_PAUSE_MAX: Duration = Duration::from_secs(20);
        const CONCURRENCY: Concurrency =
            if IS_LONG { Concurrency::AcrossPasses } else { Concurrency::AtMost(2) };

        async fn list(&self) -> Result<Vec<(String, &'static str)>> {
            Ok(self.0.borrow().iter().zip(1..).map(|(it, at)| (format!("#{at}"), *it)).collect())
        }

        async fn step(&self, record: &'static str, count: &mut u32) -> Result<bool> {
            *count += 1;
            match record {
                "fail" => return Err(Error::validation("broken")),
                "alternate" if *count % 2 == 1 => return Err(Error::validation("broken")),
                "alternate" | "continue" => return Ok(false),
                "sleep" => sleep(Duration::from_secs(10)).await,
                _ => {}
            }
            Ok(true)
        }

        fn pending(&self, _: &TableMirror) -> Vec<Work> {
            Vec::new()
        }

        fn progress(&self) -> u64 {
            self.0.borrow().len() as u64
        }
    }

    fn scripted<const IS_LONG: bool>(records: &[&'static str]) -> ObservedJob<Scripted<IS_LONG>> {
        let job = Scripted(watch::Sender::new(records.to_vec()));
        ObservedJob { name: "the test", job, state: Default::default() }
    }

    /// The failing steps whose stall grows.
    fn failing(job: &ObservedJob<impl Job>) -> Vec<String> {
        let mut all = Vec::new();
        job.observe_steps(&mut all);
        all.retain(|it| it.state == WorkState::Running);
        all.into_iter().filter_map(|it| Some(format!("{}: {}", it.id.name, it.error?))).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_failing_step_is_retried_after_a_pause_and_reported_until_it_succeeds() {
        let (job, failures) = (scripted::<false>(&["fail", "end"]), Counter::default());
        let mut steps = Steps::new(&job, &failures);
        for _ in 0..64 {
            assert!(!steps.pass().await);
            sleep(Duration::from_secs(1)).await;
        }
        // It has failed every nine seconds.
        assert_eq!((failures.get(), steps.memories["#2"]), (8, 64));
        assert_eq!(failing(&job), ["a step of the test for #1: broken"]);
        job.job.0.send_replace(vec!["end"]);
        sleep(Duration::from_secs(16)).await;
        assert!(steps.pass().await);
        assert_eq!((failing(&job).len(), steps.memories.len()), (0, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_grows_up_to_its_limit_while_a_step_keeps_failing() {
        let (job, failures) = (scripted::<false>(&["fail"]), Counter::default());
        let mut steps = Steps::new(&job, &failures);
        for (seconds, count) in [(0, 1), (240, 2), (14, 2), (1, 3), (3600, 4), (19, 4), (1, 5)] {
            sleep(Duration::from_secs(seconds)).await;
            steps.pass().await;
            assert_eq!(failures.get(), count, "after {seconds} s");
        }
    }

    #[test]
    fn a_job_advances_without_the_end_of_a_step() {
        let (job, mut all) = (scripted::<false>(&[]), Vec::new());
        job.observe_steps(&mut all);
        job.job.0.send_replace(vec!["sleep"]);
        job.observe_steps(&mut all);
        assert!(all[1].position > all[0].position);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_retry_does_not_count_as_failing() {
        let (job, failures) = (scripted::<false>(&["fail"]), Counter::default());
        let mut steps = Steps::new(&job, &failures);
        steps.pass().await;
        sleep(Duration::from_secs(25)).await;
        job.job.0.send_replace(vec!["sleep"]);
        let counts = async {
            let before = failing(&job).len();
            sleep(Duration::from_secs(8)).await;
            [before, failing(&job).len()]
        };
        assert_eq!(tokio::join!(steps.pass(), counts), (true, [1, 0]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_success_between_failures_does_not_hide_them() {
        let (job, failures) = (scripted::<false>(&[]), Counter::default());
        let mut steps = Steps::new(&job, &failures);
        for (record, is_reported) in [("alternate", true), ("continue", false)] {
            job.job.0.send_replace(vec![record]);
            for _ in 0..90 {
                steps.pass().await;
                sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(!failing(&job).is_empty(), is_reported);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pass_runs_a_limited_number_of_steps_at_once() {
        let (job, begun) = (scripted::<false>(&["sleep"; 5]), Instant::now());
        assert!(Steps::new(&job, &Counter::default()).pass().await);
        assert_eq!(begun.elapsed().as_secs(), 30);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_step_continues_across_passes_even_without_its_record() {
        let (job, failures) = (scripted::<true>(&["sleep"; 2]), Counter::default());
        let mut steps = Steps::new(&job, &failures);
        for _ in 0..2 {
            assert!(!steps.pass().await);
            steps.run_during(sleep(Duration::from_secs(6))).await;
            job.job.0.send_replace(vec!["sleep"]);
        }
        assert_eq!(steps.memories, [("#1".to_owned(), 1), ("#2".to_owned(), 1)].into());
    }
}
