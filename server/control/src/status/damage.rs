//! What the catalog knows about the damage of an archive. `backups::checks` writes it.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stator_catalog::archives::{Document, Failure};
use stator_model::{Error, Result};
use stator_proto::v1::BackupRisk;
use stator_server_base::clock::DAY_MS;
use stator_server_base::clock::jumps::{JUMPS_KIND, ShiftedPeriods};
use stator_server_base::wording::time;
use stator_server_data::context::CallContext;
use stator_server_data::serve::Service;

pub(crate) const DAMAGE_KIND: &str = "damage";
/// Begins the id of a failure that leaves a table unprotected. It sorts before other ids.
pub(crate) const URGENT: char = '!';
const SUSPECTS_MAX: usize = 64;
const RISKS_MAX: usize = 20;

/// The record exists only while it has findings or requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DamageRecord {
    /// The folder of the archive.
    pub(crate) archive: String,
    pub(crate) table_name: String,
    /// The objects that exist, but could not be read. The oldest finding comes first.
    pub(crate) suspects: Vec<String>,
    /// The error of a read, until a check has found its effects.
    pub(crate) read_error: Option<String>,
    pub(crate) needs_survey: bool,
    pub(crate) needs_scan: bool,
    pub(crate) backups: Option<DamagedBackups>,
    pub(crate) moments: Option<LostMoments>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DamagedBackups {
    pub(crate) count: usize,
    /// The name of the last one.
    pub(crate) name: String,
    pub(crate) why: String,
}

/// The first and the last moment of recovery that cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LostMoments {
    pub(crate) first_ms: u64,
    pub(crate) last_ms: u64,
    pub(crate) why: String,
    pub(crate) found_ms: u64,
}

impl DamageRecord {
    pub(crate) fn new(archive: &str, table_name: &str) -> Self {
        Self { archive: archive.to_owned(), table_name: table_name.to_owned(), ..Self::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::new(&self.archive, &self.table_name)
    }

    pub(crate) fn add_suspect(&mut self, name: &str) {
        if !self.suspects.iter().any(|known| known == name) {
            self.suspects.push(name.to_owned());
            self.suspects.drain(..self.suspects.len().saturating_sub(SUSPECTS_MAX));
        }
    }

    /// The lines for `stator status`. Nobody can delete lost moments, so they are urgent for a day.
    pub(crate) fn risks(&self, now_ms: u64) -> Vec<BackupRisk> {
        let table = &self.table_name;
        let backups = self.backups.as_ref().map(|DamagedBackups { count, name, why }| {
            let others =
                if *count > 1 { format!(", like {} more", count - 1) } else { String::new() };
            urgent_damage(format!(
                "the backup {name} of {table} is damaged{others}: {why}. Create a new backup. Then \
                 put the object back, or run `stator backup delete`"
            ))
        });
        let moments = self.moments.as_ref().map(|it| BackupRisk {
            text: format!(
                "the recovery of {table} is damaged, so moments from {} to {} cannot be restored: {}",
                time(it.first_ms),
                time(it.last_ms),
                it.why
            ),
            is_urgent: now_ms.saturating_sub(it.found_ms) < DAY_MS,
            is_damage: true,
        });
        let unread = self.read_error.as_ref().map(|why| {
            let text =
                format!("the backups of {table} may be damaged, and are being checked: {why}");
            urgent_damage(text)
        });
        [backups, moments, unread].into_iter().flatten().collect()
    }
}

const fn urgent(text: String) -> BackupRisk {
    BackupRisk { text, is_urgent: true, is_damage: false }
}

const fn urgent_damage(text: String) -> BackupRisk {
    BackupRisk { text, is_urgent: true, is_damage: true }
}

/// Reads why tables may not come back as expected, the urgent reasons first. It takes the urgent
/// ones out of `failures`.
pub(crate) async fn read_risks(
    service: &Service,
    failures: &mut Vec<Failure>,
    now_ms: u64,
    cx: &CallContext,
) -> Vec<BackupRisk> {
    let taken = failures.extract_if(.., |failure| failure.id.starts_with(URGENT));
    let mut risks: Vec<_> = taken.map(|failure| urgent(failure.text)).collect();
    let damage = read::<DamageRecord>(service, DAMAGE_KIND, cx);
    let jumps = read::<ShiftedPeriods>(service, JUMPS_KIND, cx);
    match Box::pin(futures::future::try_join(damage, jumps)).await {
        Ok((damage, jumps)) => {
            risks.extend(damage.iter().flat_map(|record| record.risks(now_ms)));
            let periods = jumps.iter().flat_map(|it| &it.periods);
            risks.extend(
                periods.map(|it| BackupRisk { text: it.to_string(), ..Default::default() }),
            );
        }
        Err(error) => risks.push(urgent(format!("the state of the backups is unknown: {error}"))),
    }
    risks.sort_by_key(|risk| !risk.is_urgent);
    risks.truncate(RISKS_MAX);
    risks
}

async fn read<T: DeserializeOwned>(
    service: &Service,
    kind: &'static str,
    cx: &CallContext,
) -> Result<Vec<T>> {
    let items = service.records(cx).list(kind, None, None).await?;
    let parse = |item| {
        let json = Document::from_item(kind, item)?.json;
        serde_json::from_str(&json).map_err(|error| Error::internal(error.to_string()))
    };
    items.iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_backup_stays_urgent_and_lost_moments_only_for_a_day() {
        let mut record = DamageRecord::new("folder", "music");
        (0..100).for_each(|number| record.add_suspect(&number.to_string()));
        assert_eq!((record.suspects.len(), record.risks(0).len()), (SUSPECTS_MAX, 0));
        record.backups = Some(DamagedBackups { count: 1, name: "a".into(), why: "b".into() });
        record.moments =
            Some(LostMoments { first_ms: 0, last_ms: 1, why: "b".into(), found_ms: 5 });
        let urgency = |ms| Vec::from_iter(record.risks(ms).iter().map(|risk| risk.is_urgent));
        assert_eq!([DAY_MS + 4, DAY_MS + 5].map(urgency), [[true, true], [true, false]]);
        assert!(record.risks(0).iter().all(|risk| risk.is_damage));
    }
}
