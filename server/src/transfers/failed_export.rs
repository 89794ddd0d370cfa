//! Handles an export that has met a damaged archive or a full disk.

use stator_backup::Store as _;

use super::{Export, Job, State, Stop, context};

impl Job<'_> {
    /// Runs an export. One that does not fit on the node's disk fails, and leaves no files.
    pub(super) async fn guarded_export(&mut self, export: &Export) -> Result<(), Stop> {
        let Err(stop) = self.export(export).await else { return Ok(()) };
        match (&stop, self.backups.object_refusal()) {
            (Stop::Store(_), Some(why)) => {
                self.delete_files(export).await?;
                return Err(Stop::failed("InternalServerError", why));
            }
            (Stop::End(State::Failed { code, why }), _) if !code.starts_with("S3") => {
                self.backups.request_scan(&export.archive, why, &context(self.backups)).await?;
            }
            _ => {}
        }
        Err(stop)
    }

    async fn delete_files(&mut self, export: &Export) -> Result<(), Stop> {
        // If the job continues after a failover, it must not count on these files.
        self.transfer.progress = Default::default();
        self.save().await?;
        let (store, to) = (self.backups.store()?, export.to.output());
        let (folder, id) = (format!("{}/{}", to.bucket, to.prefix), &self.transfer.id);
        for prefix in [format!("{folder}{id}/"), format!("{folder}data/{id}-")] {
            for file in store.files(&prefix, usize::MAX).await? {
                store.delete(&file.name).await?;
            }
        }
        Ok(())
    }
}
