//! Checks the backup store on each node, for the log and the node's status. It writes nothing.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use stator_backup::{Error, Result, Store as _, names};
use stator_model::backoff::Backoff;
use stator_proto::peer::v1::StoreCheck;

use super::{BackupStore, CALL_TIMEOUT, SAME_USER};
use crate::status::StatusReader;

/// The pauses between checks double, up to the interval of uploads, within these limits.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// So many bytes of a document contain its checksum.
const HEADER_BYTES: u64 = 64;

impl BackupStore {
    /// Reports what would make backups fail, or expose them, until the task is cancelled.
    pub async fn watch(self: Arc<Self>, status: Arc<StatusReader>) {
        let longest = status.archives.options.interval.clamp(PAUSE_MIN, PAUSE_MAX);
        let mut backoff = Backoff::new(PAUSE_MIN, longest);
        loop {
            let cluster_id = status.peers.as_ref().and_then(|peers| peers.cluster_id());
            let checked = tokio::time::timeout(CALL_TIMEOUT, self.check(cluster_id)).await;
            let check = match checked.unwrap_or_else(|_| Err(self.failed("it does not answer"))) {
                Ok(check) => check,
                Err(error) => {
                    StoreCheck { warnings: vec![error.to_string()], ..Default::default() }
                }
            };
            // The text of one outage can differ each time.
            if check.warnings.len() > status.last_store_check().warnings.len() {
                for warning in &check.warnings {
                    tracing::warn!("{warning}");
                }
            }
            status.store_check.send_replace(check);
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }

    async fn check(&self, cluster_id: Option<String>) -> Result<StoreCheck> {
        let (warnings, may_exist) = match self.folder.clone() {
            Some(folder) => self.on_thread(move || (problems_of(&folder), folder.is_dir())).await?,
            None => (Vec::new(), true),
        };
        let mut check = StoreCheck { warnings, ..Default::default() };
        // A read would create a missing folder.
        if may_exist && let Some(id) = cluster_id {
            let name = names::settings(&names::cluster(&id));
            match self.get(&name, 0..HEADER_BYTES).await {
                Ok(header) => check.settings_header = header,
                Err(Error::Missing(_)) => {}
                Err(error) => check.warnings.push(error.to_string()),
            }
        }
        // A read does not distinguish a missing bucket from a missing object.
        if self.folder.is_none() && check.settings_header.is_empty() {
            self.folders(names::ROOT).await?;
        }
        Ok(check)
    }
}

fn problems_of(folder: &Path) -> Vec<String> {
    let is_open = folder.metadata().is_ok_and(|it| it.is_dir() && it.mode() & 0o011 != 0);
    let exposed = is_open.then(|| {
        format!(
            "other users can read the backups and exports in {}: give the folder the mode 700",
            folder.display()
        )
    });
    // The first folder that exists decides whether the others can be created.
    let root = folder.join(names::ROOT);
    let mut checks = root.ancestors().map(|it| access(it, Access::WRITE_OK | Access::EXEC_OK));
    let refused = checks.find(|it| *it != Err(Errno::NOENT)).and_then(Result::err).map(|why| {
        let text = format!("cannot write backups to {}: {why}", root.display());
        if why == Errno::ACCESS { format!("{text}: {SAME_USER}") } else { text }
    });
    exposed.into_iter().chain(refused).collect()
}
