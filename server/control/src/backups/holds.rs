//! Keeps a backup in the store from the start of a restore until the new table's record names it.
//!
//! # Invariants
//! - Only a backup that is not deleted gets a hold, by a conditional write of its record.
//! - A hold is released only after the attempt to create the table.
//! - The cleanup removes a backup only if it has read it as deleted and without a hold, and has
//!   found no restore of it afterwards.

use stator_model::limits::RESTORES_MAX;
use stator_model::{Error, ErrorKind, Result};
use stator_server_data::context::CallContext;
use stator_server_data::formats::WITH_TABLE_SETTINGS;

use super::catalog::BackupCatalog;
use super::record::BackupRecord;

/// A hold outlasts its request by this, for a late write and for clocks that differ.
const MARGIN_MS: u64 = 5000;

impl BackupRecord {
    /// Whether a restore of it is starting.
    pub(crate) fn is_held(&self, now_ms: u64) -> bool {
        self.holds_ms.iter().any(|until_ms| now_ms < *until_ms)
    }
}

impl BackupCatalog {
    /// Runs `start`, which creates the table of a restore, while the backup cannot be removed.
    pub(crate) async fn holding<T>(
        &self,
        arn: &str,
        cx: &CallContext,
        start: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        if self.written_format() < WITH_TABLE_SETTINGS {
            return start.await;
        }
        let (now_ms, left) = (self.clock.wall_ms(), cx.left(self.clock.monotonic_ns()));
        let until_ms = now_ms.saturating_add(left.as_millis() as u64).saturating_add(MARGIN_MS);
        let hold = |holds: &mut Vec<u64>| {
            holds.retain(|it| now_ms < *it);
            holds.push(until_ms);
            let text = format!("{RESTORES_MAX} restores of this backup are starting");
            let is_full = holds.len() > RESTORES_MAX;
            if is_full { Err(Error::new(ErrorKind::LimitExceeded, text)) } else { Ok(()) }
        };
        self.change_holds(arn, cx, hold).await?;
        let started = start.await;
        let release = |holds: &mut Vec<u64>| {
            if let Some(at) = holds.iter().position(|it| *it == until_ms) {
                holds.swap_remove(at);
            }
            Ok(())
        };
        // A hold that stays only delays the cleanup, until it ends by itself.
        _ = self.change_holds(arn, cx, release).await;
        started
    }

    async fn change_holds(
        &self,
        arn: &str,
        cx: &CallContext,
        change: impl Fn(&mut Vec<u64>) -> Result<()>,
    ) -> Result<()> {
        loop {
            let mut backup = self.backup(arn, cx).await?;
            change(&mut backup.0.holds_ms)?;
            if self.write(&backup, cx).await? {
                return Ok(());
            }
        }
    }
}
