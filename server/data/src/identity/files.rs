//! Reloads the certificates when their files change, and warns before they expire.

use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use stator_tls::NodeTls;
use stator_tls::files::{AUTHORITY, NODE, PUBLIC, SECRET};

use super::{Problem, Security};
use crate::metrics::Metrics;
use crate::runtime::run_blocking;

const POLL_EVERY: Duration = Duration::from_secs(1);
/// After this many polls, open connections check whether their certificates have expired, and a
/// failed handshake is forgotten unless it happens again.
const RECHECK_POLLS: u32 = 60;
/// The warning of an expiry is repeated after this many polls.
const WARNING_POLLS: u32 = 3600;

impl Security {
    /// Loads the certificates again if their files have changed. Open connections stay, unless
    /// their certificates are no longer trusted.
    ///
    /// # Errors
    /// The new files are invalid. The node keeps the old certificates.
    pub fn reload(&self, metrics: &Metrics) -> Result<(), String> {
        let mut known = self.files_version.lock();
        let version = NodeTls::version_of(&self.dir);
        if std::mem::replace(&mut *known, version) == version {
            let problems = self.problems.lock();
            return problems.get(&Problem::Reload).cloned().map_or(Ok(()), Err);
        }
        let loaded = NodeTls::load(&self.dir).map(|tls| {
            tracing::info!(serial = tls.certificate().serial, "reloaded the certificates");
            *self.tls.write() = Arc::new(tls);
            self.check_connections();
        });
        let loaded = loaded.map_err(|why| format!("the old certificates stay in use: {why}"));
        self.set_problem(Problem::Reload, loaded.clone().err());
        loaded.inspect_err(|_| metrics.reload_failed())
    }

    /// Watches the files until the node stops.
    pub async fn watch_files(self: Arc<Self>, metrics: Arc<Metrics>) {
        let mut warned_of = None;
        for poll in (0..WARNING_POLLS).cycle() {
            let report = self.report(&metrics);
            let expiry =
                report.expires_soon(stator_machine::wall_ms()).then_some(report.first_expiry_ms);
            let is_new = std::mem::replace(&mut warned_of, expiry) != expiry;
            if expiry.is_some() && (is_new || poll == 0) {
                let at = jiff::Timestamp::from_millisecond(report.first_expiry_ms.cast_signed());
                let (file, at) = (report.first_expiring_file, at.unwrap_or_default());
                tracing::warn!("the certificate {file} expires at {at}: replace it");
            }
            tokio::time::sleep(POLL_EVERY).await;
            let (this, metrics) = (self.clone(), metrics.clone());
            let _ = run_blocking(move || this.poll(&metrics, poll)).await;
        }
    }

    fn poll(&self, metrics: &Metrics, poll: u32) {
        let has_failed = self.reload(metrics).is_err();
        if poll % RECHECK_POLLS == RECHECK_POLLS - 1 {
            self.check_connections();
            self.set_problem(Problem::Handshake, None);
            // The files may have been refused because a certificate was not valid yet.
            if has_failed {
                *self.files_version.lock() = 0;
            }
        }
    }

    pub(super) fn warn_of_readable_secrets(&self) {
        let dir = &self.dir;
        for file in [NODE.key(dir), PUBLIC.key(dir), dir.join(SECRET), AUTHORITY.key(dir)] {
            if file.metadata().is_ok_and(|found| found.permissions().mode() & 0o004 != 0) {
                tracing::warn!("all users can read {0}: run `chmod 600 {0}`", file.display());
            }
        }
    }
}
