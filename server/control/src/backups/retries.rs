//! The notes by which the attempts of CreateBackup agree on one id, and by which a retry of
//! DeleteBackup describes a backup that has no record any more.

use stator_catalog::calls::{deleted_table, summary};
use stator_catalog::records::{Fields, malformed, number, record_key};
use stator_machine::random;
use stator_model::api::{CreateBackup, split_backup_arn};
use stator_model::call::CallAttempt;
use stator_model::{AttributeValue, Item, Result};
use stator_server_data::context::CallContext;
use stator_server_data::serve::records::{AppliedBy, answer_lost};

use super::Backups;
use super::plan::ABANDONED_AFTER_MS;
use super::record::{BackupRecord, BackupState, Definition, Record as _, Stored};

impl Backups {
    /// Stores the record of a new backup, or returns the one of an earlier attempt as it is now.
    pub(super) async fn store_backup_once(
        &self,
        request: &CreateBackup,
        cx: &CallContext,
    ) -> Result<BackupRecord> {
        let mut next = cx.clone();
        loop {
            // Each id of a backup belongs to a call of its own.
            let cx = next.clone();
            next.call = cx.call.map(|call| CallAttempt { id: call.id.wrapping_add(1), ..call });
            let id = self.new_backup_id(&cx).await?;
            let key = BackupRecord::key_of(&request.table_name, &id);
            let store = Box::pin(async {
                let Some(ms) = self.requested_ms(&id, &next).await? else { return Ok(None) };
                self.store_backup(request, (id.clone(), ms), &cx).await.map(Some)
            });
            let record = record_key(BackupRecord::KIND, &key);
            match self.service.records.once(record, &cx, store).await? {
                AppliedBy::This(None) => {}
                AppliedBy::This(Some(backup)) => return Ok(backup),
                AppliedBy::Earlier(_) => {
                    let stored = self.catalog.read::<BackupRecord>(&key, &cx).await?;
                    return stored.map(|it| it.0).ok_or_else(|| answer_lost("the backup"));
                }
            }
        }
    }

    /// Returns the id for a new backup. All attempts of a call get the same.
    async fn new_backup_id(&self, cx: &CallContext) -> Result<String> {
        // The numbers 0 and 1 mark last and scheduled backups.
        let id = format!("{:014}-{:08x}", self.clock.wall_ms(), (random() as u32).max(2));
        let first = self.service.records.keep_note(id.as_str().into(), cx).await?;
        Ok(first.as_ref().and_then(AttributeValue::as_s).map_or(id, str::to_owned))
    }

    /// The time in a backup's id. `None` if a retry must choose another id: the table might release
    /// this one before it has a record, or an earlier attempt has chosen the `next` one.
    async fn requested_ms(&self, id: &str, next: &CallContext) -> Result<Option<u64>> {
        let requested_ms = BackupRecord::created_ms_of(id).ok_or_else(|| malformed("id"))?;
        // The search also keeps earlier attempts from choosing it later.
        let is_replaced = self.clock.wall_ms().saturating_sub(requested_ms)
            > ABANDONED_AFTER_MS / 2
            || next.call.is_some_and(CallAttempt::is_retry)
                && self.service.records.kept_note(next).await?.is_some();
        Ok((!is_replaced).then_some(requested_ms))
    }

    /// Keeps a summary of a backup for the retries of its deletion.
    pub(super) async fn keep_summary(&self, backup: &BackupRecord, cx: &CallContext) -> Result<()> {
        // A damaged definition must not prevent the deletion.
        let Ok(table) = backup.table.table() else { return Ok(()) };
        let note = Item::from([
            ("name".to_owned(), backup.name.as_str().into()),
            ("archive".to_owned(), backup.archive.as_str().into()),
            ("table".to_owned(), summary(&table)),
            ("created_ms".to_owned(), number(backup.created_ms)),
            ("moment_ms".to_owned(), number(backup.moment_ms)),
            ("items".to_owned(), number(backup.item_count)),
            ("bytes".to_owned(), number(backup.size_bytes)),
        ]);
        self.service.records.keep_note(AttributeValue::M(note), cx).await.map(drop)
    }

    /// The backup that an earlier attempt of the call has deleted.
    pub(super) async fn deleted_earlier(
        &self,
        arn: &str,
        cx: &CallContext,
    ) -> Result<BackupRecord> {
        let key = BackupRecord::key_in(arn);
        if let Some(Stored(backup, _)) = self.catalog.read::<BackupRecord>(&key, cx).await? {
            return Ok(backup);
        }
        let note = self.service.records.kept_note(cx).await?;
        let note = note.as_ref().and_then(AttributeValue::as_m);
        let fields = Fields(note.ok_or_else(|| answer_lost("the backup"))?);
        let (table_name, id) = split_backup_arn(arn).unwrap_or_default();
        Ok(BackupRecord {
            id: id.to_owned(),
            name: fields.text("name")?.to_owned(),
            created_ms: fields.number("created_ms")?,
            moment_ms: fields.number("moment_ms")?,
            expires_ms: None,
            schedule: None,
            archive: fields.text("archive")?.to_owned(),
            table: Definition::of(&deleted_table(table_name, fields.get("table")?)?),
            item_count: fields.number("items")?,
            size_bytes: fields.number("bytes")?,
            state: BackupState::Deleted,
            holds_ms: Vec::new(),
        })
    }
}
