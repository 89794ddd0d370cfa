//! VerifyBackup: reads the objects of a backup, some in each call.

use std::time::Duration;

use stator_backup::run::Reader;
use stator_backup::{Cut, Manifest, Object, Part, Store, document, names};
use stator_model::api::{VerifyBackup, VerifyBackupAnswer};
use stator_model::{EncodedItem, Result};
use tokio::time::Instant;

use super::Backups;
use crate::context::CallContext;

/// A call begins no further object after this time.
const CALL_TIME: Duration = Duration::from_secs(1);
const READ_BYTES: u64 = 1 << 20;

impl Backups {
    pub(crate) async fn verify_backup(
        &self,
        request: &VerifyBackup,
        cx: &CallContext,
    ) -> Result<VerifyBackupAnswer> {
        let (store, backup) =
            (self.store()?, self.available_backup(&request.backup_arn, cx).await?);
        let manifest =
            names::backup(&self.cluster_folder(cx).await?, &backup.table.name, &backup.id);
        self.in_time(cx, verify(store, &manifest, request.position)).await
    }
}

/// A position is the number of a part, and that of a run in it.
async fn verify(
    store: &dyn Store,
    manifest: &str,
    position: u64,
) -> stator_backup::Result<VerifyBackupAnswer> {
    let Manifest { parts, moment_ms, .. } = document::get(store, manifest).await?;
    let (begun, mut answer) = (Instant::now(), VerifyBackupAnswer::default());
    for (number, part) in (0u64..).zip(&parts).skip_while(|(number, _)| *number < position >> 32) {
        let runs = part.runs(store).await?;
        for (at, run) in (number << 32..).zip(&runs).skip_while(|(at, _)| *at < position) {
            if at > position && begun.elapsed() >= CALL_TIME {
                answer.next_position = Some(at);
                return Ok(answer);
            }
            answer.records += count_records(store, part, run, moment_ms).await?;
            answer.verified_bytes += run.bytes;
        }
    }
    Ok(answer)
}

pub(super) async fn count_records(
    store: &dyn Store,
    part: &Part,
    run: &Object,
    moment_ms: u64,
) -> stator_backup::Result<u64> {
    let (mut reader, mut records) = (Reader::new(store, &part.folder, run, READ_BYTES)?, 0);
    while let Some(record) = reader.next().await? {
        Cut::check_old(store, part, moment_ms, &record).await?;
        if record.item.is_some_and(|item| EncodedItem::from_bytes(item).check().is_err()) {
            return Err(reader.damaged("an item is invalid"));
        }
        records += 1;
    }
    Ok(records)
}
