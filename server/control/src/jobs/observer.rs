//! Reports a job to the account of work: its task, its failing steps, and its pending records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_model::sync::Mutex;
use tokio::time::Instant;

use super::{Job, TableMirror, Work, WorkKind};
use crate::work::JobObserver;

/// Unfinished work has recovered if it runs this long without a failure. One success shows nothing,
/// because it may only prepare the step that fails.
const RECOVERED_AFTER: Duration = Duration::from_secs(30);
/// The name under which a failure of the whole job is kept.
pub(super) const WHOLE_JOB: &str = "";

/// What the task of a job publishes.
#[derive(Default)]
pub(super) struct JobState {
    /// Counts the turns of the runner's loop, and the steps that have ended.
    pub(super) beats: u64,
    pub(super) is_in_pass: bool,
    /// By the name of the record.
    pub(super) failing: BTreeMap<String, Failing>,
}

/// The failures of a step since it last recovered.
pub(super) struct Failing {
    pub(super) first: Instant,
    pub(super) last: Instant,
    pub(super) error: String,
    /// Whether a retry is running.
    pub(super) is_running: bool,
}

impl Failing {
    pub(super) fn is_old(&self) -> bool {
        self.last.elapsed() >= RECOVERED_AFTER
    }
}

pub(super) struct ObservedJob<J> {
    pub(super) name: &'static str,
    pub(super) job: J,
    pub(super) state: Mutex<JobState>,
}

impl<J> ObservedJob<J> {
    pub(super) fn new(name: &'static str, job: J) -> Arc<Self> {
        Arc::new(Self { name, job, state: Mutex::default() })
    }
}

impl<J: Job> JobObserver for ObservedJob<J> {
    fn observe_steps(&self, all: &mut Vec<Work>) {
        let state = self.state.lock();
        let mut task = Work::new(WorkKind::Job, "", self.name, state.beats + self.job.progress());
        task.interval = J::INTERVAL;
        if state.is_in_pass {
            task.patience = J::STEP_TIME_MAX;
        }
        for (record, failing) in &state.failing {
            let name = match record.as_str() {
                WHOLE_JOB => format!("a step of {}", self.name),
                _ => format!("a step of {} for {record}", self.name),
            };
            let step =
                Work::new(WorkKind::Job, "", &name, 0).with_error(Some(failing.error.clone()));
            // A long retry may be working.
            all.push(step.queued_if(failing.is_running && failing.is_old()));
        }
        all.push(task);
    }

    fn observe_records(&self, tables: &TableMirror, all: &mut Vec<Work>) {
        all.extend(self.job.pending(tables));
    }
}
