//! A fault that lasts. The status must report it, and the tables that do not depend on it must
//! still split.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{OptionFuture, join, pending, try_join, try_join_all};
use tokio::time::timeout;

use super::changes::{split, split_to};
use super::checks::status_check;
use super::faults::{self, beside};
use super::plan::{Change, Fault, Feature};
use super::site::{Site, Table};
use super::tables::TRIGGER;
use super::writers::fill;

/// A split takes less than a second. A table that cannot split holds a node's slot for ten.
const SPLIT_TIME_MAX: Duration = Duration::from_secs(45);
/// A failed request for a backup can keep its table's archive for two minutes.
const SPLIT_TIME_AFTER_BACKUP_MAX: Duration = Duration::from_secs(145);

/// Returns whether the fault has affected a table, so that it had to be reported.
pub(super) async fn run(site: &Site, fault: Fault) -> Result<bool, String> {
    let depends = |table: &Arc<Table>| match fault {
        Fault::StoreDown => table.has(Feature::Recovery) || table.has(Feature::Schedule),
        Fault::ReceiverDown => !table.parts_named(TRIGGER).is_empty(),
        Fault::RegionDown => !table.regions.is_empty(),
        _ => true,
    };
    let (mut affected, mut others): (Vec<_>, Vec<_>) =
        site.lasting_tables().into_iter().partition(depends);
    // An outage of the store also meets a recovery that has only done its first step.
    others.sort_by(|one, other| one.name.cmp(&other.name));
    let new = (fault == Fault::StoreDown && others.len() > 1).then(|| others.remove(0));
    if affected.is_empty() && new.is_none() {
        return Ok(false);
    }
    let enable = OptionFuture::from(new.as_ref().map(|table| {
        site.client.update_continuous_backups().table_name(&table.name).enabled(true).send()
    }));
    let begin = async {
        _ = timeout(Duration::from_secs(1), faults::await_steps(site, 1)).await;
        faults::begin(site, fault, 3)
    };
    let (enabled, active) = join(enable, begin).await;
    affected.extend(new.filter(|_| enabled.is_some_and(|it| it.is_ok())));
    if affected.is_empty() {
        return faults::end(site, active).await.map(|()| false);
    }
    try_join_all(affected.iter().map(|table| fill(site, table, 8))).await?;

    let blocked = async {
        _ = try_join_all(affected.iter().map(|table| double(site, table))).await;
        pending().await
    };
    let free = async {
        site.pause_below(2000).await;
        let splits = try_join_all(others.iter().map(|table| split(site, table, None)));
        let late = |_| format!("tables that do not depend on {fault:?} do not split");
        let may_wait = fault == Fault::StoreDown && site.plan.changes.contains(&Change::Restore);
        let patience = if may_wait { SPLIT_TIME_AFTER_BACKUP_MAX } else { SPLIT_TIME_MAX };
        let are_made = timeout(patience, splits).await.map_err(late)??;
        if are_made.contains(&false) { Err("a split is refused".to_owned()) } else { Ok(()) }
    };
    let names: &[&str] = match fault {
        Fault::StoreDown => &["backup", "upload", "recovery"],
        Fault::ReceiverDown => &["trigger"],
        Fault::RegionDown => &["region"],
        _ => &["under-replicated"],
    };
    let is_reported = || async {
        match status_check(&site.cluster().await?) {
            Ok(()) => Err("`stator status --check` passes".to_owned()),
            Err(alarm) if !names.iter().any(|it| alarm.contains(it)) => Err(alarm),
            Err(alarm) => {
                site.note(&format!("REPORTED {alarm}"));
                Ok(())
            }
        }
    };
    let what = format!("the report of {fault:?}");
    beside(blocked, try_join(free, site.api.until(&what, is_reported))).boxed().await?;
    faults::end(site, active).await.map(|()| true)
}

/// Splits each partition of a table, or the first 16.
async fn double(site: &Site, table: &Table) -> Result<bool, String> {
    let describe = site.client.describe_splits().table_name(&table.name);
    let count = site.insist("DescribeSplits", || describe.clone().send()).await?.partitions;
    split_to(site, table, None, count + count.min(16)).await
}
