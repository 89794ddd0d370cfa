//! Decides which moments an export reads, and where it continues.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use stator_backup::Version;
use stator_model::error::ErrorCode;
use stator_model::{Error, Result};
use stator_server_data::planted::{PlantedJobBug, planted_in_jobs};

use crate::bulk::Progress;

/// The longest period of an incremental export.
const PERIOD_MAX_MS: u64 = 24 * 60 * 60 * 1000;

/// The time that an export asks for. The default end is the present.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Window {
    Moment(Option<u64>),
    /// The changes from one time up to another, which is not included.
    Changes {
        from_ms: u64,
        until_ms: Option<u64>,
        has_old_items: bool,
    },
}

impl Window {
    /// The moment after which the changes begin, and the moment of the items.
    pub(super) fn moments(self, earliest_ms: u64, now_ms: u64) -> Result<(Option<u64>, u64)> {
        Ok(match self {
            Self::Moment(moment_ms) => (None, moment_ms.unwrap_or(now_ms)),
            Self::Changes { from_ms, until_ms, .. } => {
                let latest_ms = from_ms.saturating_add(PERIOD_MAX_MS);
                let until_ms = until_ms.unwrap_or(latest_ms.min(now_ms + 1));
                if until_ms <= from_ms || until_ms > latest_ms {
                    return Err(invalid_time(
                        "ExportToTime must be within 24 hours after ExportFromTime",
                    ));
                }
                // The first restorable moment has no changes of its own.
                let is_first = from_ms == earliest_ms;
                let after_ms = from_ms.saturating_sub((!is_first).into());
                (Some(after_ms), after_ms.max(until_ms - 1))
            }
        })
    }
}

pub(super) fn invalid_time(why: &str) -> Error {
    Error::validation(format!("Export Time is invalid: {why}"))
        .with_code(ErrorCode::InvalidRestoreTime)
}

#[derive(Debug, PartialEq)]
pub(super) enum Step {
    /// Write the items of a partition that follow a key.
    Write { partition: usize, after: Vec<u8> },
    /// Check the files, and write the summary.
    Finish,
}

pub(super) fn next_step(progress: &Progress, partitions: usize) -> Step {
    let partition = progress.partitions as usize;
    let mut after = STANDARD.decode(&progress.position).unwrap_or_default();
    if planted_in_jobs(PlantedJobBug::ResumedExportRepeatsItems) {
        after.clear();
    }
    if partition < partitions { Step::Write { partition, after } } else { Step::Finish }
}

/// Moves the progress behind a file with these items.
pub(super) fn add_file(progress: &mut Progress, versions: &[Version], ends_partition: bool) {
    let last = versions.last().filter(|_| !ends_partition);
    progress.position = last.map(|it| STANDARD.encode(&it.key)).unwrap_or_default();
    progress.partitions += u32::from(ends_partition);
    progress.files += 1;
    progress.items += versions.len() as u64;
    progress.item_bytes +=
        versions.iter().flat_map(|it| &it.item).map(|it| it.len() as u64).sum::<u64>();
}

/// The valid start of a stored manifest. Its last line may be from a step that was not recorded.
pub(super) fn recorded_lines(manifest: &[u8], progress: &Progress) -> Vec<u8> {
    let lines = manifest.split_inclusive(|byte| *byte == b'\n');
    lines.take(progress.files as usize).flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_includes_its_start_and_excludes_its_end() {
        let changes =
            |from_ms, until_ms| Window::Changes { from_ms, until_ms, has_old_items: false };
        for (window, moments) in [
            (Window::Moment(None), Some((None, 90))),
            (changes(20, Some(30)), Some((Some(19), 29))),
            (changes(10, None), Some((Some(10), 90))),
            (changes(20, Some(20)), None),
            (changes(20, Some(21 + PERIOD_MAX_MS)), None),
        ] {
            assert_eq!(window.moments(10, 90).ok(), moments, "{window:?}");
        }
    }

    #[test]
    fn an_export_resumes_behind_its_last_recorded_file() {
        let version = |key: u8| Version {
            key: vec![key].into(),
            item: Some("item".into()),
            before: None,
            time: None,
        };
        let mut progress = Progress::default();
        for (keys, ends_partition, step, lines) in [
            ("ab", false, Step::Write { partition: 0, after: "b".into() }, "1\n"),
            ("c", true, Step::Write { partition: 1, after: Vec::new() }, "1\n2\n"),
            ("", true, Step::Finish, "1\n2\n3\n"),
        ] {
            add_file(&mut progress, &Vec::from_iter(keys.bytes().map(version)), ends_partition);
            assert_eq!(next_step(&progress, 2), step);
            assert_eq!(recorded_lines(b"1\n2\n3\n", &progress), lines.as_bytes());
        }
        assert_eq!((progress.items, progress.item_bytes), (3, 12));
    }
}
