//! Stores a node's long stalls in the catalog, so that neither a new leader nor a restart counts as
//! an advance. A healthy node has no record, and writes nothing. Needs format 8.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stator_catalog::archives::Document;
use stator_model::{Error, Result};
use stator_replicas::work::WorkId;
use stator_server_data::context::CallContext;
use stator_server_data::serve::Service;

use super::account::{Account, millis};

/// The kind of the records. The id of each is its node's.
const STALLS_KIND: &str = "stalls";
/// A record has at most so many stalls, the longest ones.
const STALLS_MAX: usize = 200;
/// How often a record is written while no worker becomes stuck.
const WRITE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a stall stays in the record after it has left the node, and how long a new leader looks
/// for it. Later work is new, even if a node that is down still lists its name.
pub(super) const HANDOVER: Duration = Duration::from_secs(30);
/// An older record belongs to a node that has been down for long, and is deleted.
const RECORD_LIFE_MS: u64 = 600_000;

#[derive(Default, Serialize, Deserialize)]
struct StallsRecord {
    written_ms: u64,
    /// The milliseconds without an advance, by [`key_of`].
    stalls: BTreeMap<String, u64>,
}

/// Omits the target of a feed, which a new leader may be unable to find.
pub(super) fn key_of(WorkId { kind, table, name, group, .. }: &WorkId) -> String {
    let group = group.map(|group| group.to_string()).unwrap_or_default();
    format!("{}/{table}/{group}/{name}", kind.name())
}

/// What a node has stored. Times are those of its monotonic clock.
#[derive(Default)]
pub(super) struct StoredStalls {
    /// The milliseconds of each stall, and when the account last had it.
    stalls: BTreeMap<String, (u64, Duration)>,
    /// When this process last wrote its record, and how many workers were stuck then.
    written: Option<(Duration, usize)>,
    /// Whether the catalog may have a record that this process must maintain.
    has_record: bool,
    started: Option<Duration>,
    has_cleared: bool,
    stuck: usize,
}

impl StoredStalls {
    /// Copies the stalls of the account. Returns whether the record should be written.
    pub(super) fn update(&mut self, account: &Account, now: Duration) -> bool {
        self.stalls.retain(|_, (_, seen)| now.saturating_sub(*seen) < HANDOVER);
        self.stuck = 0;
        for (id, still, is_stuck) in account.stalls() {
            let known = self.stalls.entry(key_of(id)).or_default();
            *known = (millis(still).max(if known.1 == now { known.0 } else { 0 }), now);
            self.stuck += usize::from(is_stuck);
        }
        // After its handover, the record of an earlier run would only describe stalls that have ended.
        let started = *self.started.get_or_insert(now);
        if !self.has_cleared && now.saturating_sub(started) >= HANDOVER {
            (self.has_cleared, self.has_record) = (true, true);
        }
        match self.written {
            _ if self.stalls.is_empty() => self.has_record,
            Some((at, stuck)) => now.saturating_sub(at) >= WRITE_INTERVAL || self.stuck > stuck,
            None => true,
        }
    }

    /// Writes or deletes the record of the node `own`.
    pub(super) async fn write(
        &mut self,
        service: &Service,
        own: u64,
        (now, now_ms): (Duration, u64),
        cx: &CallContext,
    ) -> Result<()> {
        let mut longest: Vec<_> = self.stalls.iter().map(|(key, it)| (key.clone(), it.0)).collect();
        longest.sort_by_key(|(_, ms)| std::cmp::Reverse(*ms));
        let stalls: BTreeMap<_, _> = longest.into_iter().take(STALLS_MAX).collect();
        let (records, id) = (service.records(cx), own.to_string());
        let stored = records.get(stator_catalog::records::record_key(STALLS_KIND, &id)).await?;
        let stored = stored.map(|item| Document::from_item(STALLS_KIND, &item)).transpose()?;
        let json = serde_json::to_string(&StallsRecord { written_ms: now_ms, stalls });
        let json = json.map_err(|error| Error::internal(error.to_string()))?;
        let revision = stored.map_or(0, |document| document.revision);
        let document = Document { kind: STALLS_KIND, id, revision, json };
        self.has_record = true;
        if self.stalls.is_empty() {
            self.has_record = revision > 0 && !records.delete_document(&document).await?;
            self.written = None;
        } else if records.store_document(&document).await? {
            self.written = Some((now, self.stuck));
        }
        Ok(())
    }

    /// Reads the stalls of other nodes and of this node's earlier runs, and deletes old records.
    pub(super) async fn read(
        &self,
        service: &Service,
        own: u64,
        now_ms: u64,
        cx: &CallContext,
    ) -> Result<BTreeMap<String, Duration>> {
        let (records, mut all) = (service.records(cx), BTreeMap::new());
        for item in records.list(STALLS_KIND, None, None).await? {
            let document = Document::from_item(STALLS_KIND, &item)?;
            let record: StallsRecord = serde_json::from_str(&document.json).unwrap_or_default();
            if now_ms.abs_diff(record.written_ms) > RECORD_LIFE_MS {
                records.delete_document(&document).await?;
            } else if !self.has_record || document.id != own.to_string() {
                for (key, ms) in record.stalls {
                    let known: &mut Duration = all.entry(key).or_default();
                    *known = Duration::from_millis(ms).max(*known);
                }
            }
        }
        Ok(all)
    }
}
