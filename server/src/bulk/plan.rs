//! Decides which bulk jobs run or are forgotten, and when one gives up.

use std::time::Duration;

use stator_model::Error;
use stator_model::error::ErrorCode;

use super::{BulkRecord, Progress, State};
use crate::backups::record::Stored;

/// How many jobs run at the same time. Each needs up to 50 MiB, besides the runs that it merges.
pub(super) const AT_ONCE: usize = 2;
/// How long a job is listed, as in DynamoDB.
pub(super) const LIFE: Duration = Duration::from_secs(90 * 24 * 60 * 60);
/// How many jobs the catalog remembers.
const RECORDS_MAX: usize = 1000;
const STORE_PATIENCE: Duration = Duration::from_secs(10 * 60);
/// The code of a failure whose text can contain values of items.
pub(crate) const INVALID_ITEMS: &str = "ItemValidationError";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Turn {
    Queued,
    Due,
    /// It need not wait for other jobs.
    Cancelling,
    Ended,
    Forgotten,
}

/// The turn of each job, oldest first. Those that have started before `old_ms` are forgotten.
pub(super) fn turns(all: &[Stored<BulkRecord>], old_ms: Option<u64>) -> Vec<Turn> {
    let (excess, mut ended, mut running) = (all.len().saturating_sub(RECORDS_MAX), 0, 0);
    let turn = |Stored(job, _): &Stored<BulkRecord>| {
        if job.ended_ms.is_some() {
            ended += 1;
            let is_old = ended <= excess || Some(job.started_ms) < old_ms;
            if is_old { Turn::Forgotten } else { Turn::Ended }
        } else if job.state == State::Cancelling {
            Turn::Cancelling
        } else {
            running += 1;
            if running <= AT_ONCE { Turn::Due } else { Turn::Queued }
        }
    };
    all.iter().map(turn).collect()
}

/// A name that the store refuses looks like an outage, and would keep other jobs waiting for ever.
pub(super) fn reason_to_give_up(
    stop: &Stop,
    progress: &Progress,
    failing_for: Duration,
) -> Option<&'static str> {
    match (stop, progress) {
        // A job that has begun waits, because the key may be in rotation.
        (Stop::Denied(_), Progress { files: 0, items: 0, .. }) => {
            Some("Access Denied by the bucket")
        }
        _ => (failing_for >= STORE_PATIENCE).then_some("The store has failed for ten minutes"),
    }
}

/// Why a job does not continue.
#[derive(Debug, PartialEq)]
pub(crate) enum Stop {
    /// It has reached this final state.
    End(State),
    /// The store fails for the moment.
    Store(String),
    /// A bucket refuses the node's key.
    Denied(String),
    /// The cluster fails for the moment, or the job's record has changed.
    Retry(Error),
}

impl Stop {
    pub(crate) fn changed(how: impl std::fmt::Display) -> Self {
        Self::failed(
            "InternalServerError",
            format!("the objects have changed during the job: {how}"),
        )
    }

    pub(crate) fn failed(code: &str, why: impl std::fmt::Display) -> Self {
        Self::End(State::Failed { code: code.to_owned(), why: why.to_string() })
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        match error.code() {
            Some(ErrorCode::BackupStoreUnavailable) => Self::Store(error.message().to_owned()),
            _ => Self::Retry(error),
        }
    }
}

impl From<stator_backup::Error> for Stop {
    fn from(error: stator_backup::Error) -> Self {
        match error.is_temporary() {
            true => Self::Store(error.to_string()),
            false => Self::failed("InternalServerError", error),
        }
    }
}

#[cfg(test)]
mod tests {
    use Turn::{Cancelling, Due, Ended, Forgotten, Queued};

    use super::*;
    use crate::bulk::Work;

    fn job(state: State) -> Stored<BulkRecord> {
        let (id, table_name, table_id, table_arn, parameters, progress) = Default::default();
        let (work, ended_ms) =
            (Work::Import(Default::default()), (state == State::Completed).then_some(9));
        Stored(
            BulkRecord {
                id,
                table_name,
                table_id,
                table_arn,
                parameters,
                work,
                started_ms: 5,
                ended_ms,
                state,
                progress,
            },
            1,
        )
    }

    #[test]
    fn the_oldest_jobs_run_and_only_ended_ones_are_forgotten() {
        let states =
            [State::Running, State::Completed, State::Running, State::Running, State::Cancelling];
        let mut all = states.map(job).to_vec();
        assert_eq!(turns(&all, None), [Due, Ended, Due, Queued, Cancelling]);
        assert_eq!(turns(&all, Some(6)), [Due, Forgotten, Due, Queued, Cancelling]);
        all.resize(RECORDS_MAX + 1, job(State::Completed));
        assert_eq!(turns(&all, None)[..6], [Due, Forgotten, Due, Queued, Cancelling, Ended]);
    }

    #[test]
    fn only_a_refusal_at_the_start_ends_a_job_at_once() {
        for (stop, items, seconds, ends) in [
            (Stop::Denied(String::new()), 0, 0, true),
            (Stop::Denied(String::new()), 1, 599, false),
            (Stop::Store(String::new()), 0, 599, false),
            (Stop::Store(String::new()), 1, 600, true),
        ] {
            let progress = Progress { items, ..Progress::default() };
            let reason = reason_to_give_up(&stop, &progress, Duration::from_secs(seconds));
            assert_eq!(reason.is_some(), ends, "{stop:?} after {seconds} s");
        }
    }
}
