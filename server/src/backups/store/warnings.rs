//! Checks the backup store when a node starts. It writes nothing.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use stator_backup::names;

use super::{BackupStore, SAME_USER};

impl BackupStore {
    /// Logs what would make backups fail, or expose them.
    pub(crate) async fn warn_of_problems(self: Arc<Self>) {
        let problems = match self.folder.clone() {
            Some(folder) => self.on_thread(move || problems_of(&folder)).await,
            None => self.folders(names::ROOT).await.map(|_| Vec::new()),
        };
        for problem in problems.unwrap_or_else(|error| vec![error.to_string()]) {
            tracing::warn!("{problem}");
        }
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
