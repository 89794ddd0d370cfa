//! `stator restore --all`: fills a new cluster with the tables that a lost one has left in the
//! store. It can be repeated, because it skips the tables that exist.

use futures::StreamExt as _;
use indicatif::MultiProgress;
use stator_client::api::StoredTable;

use super::{AT_ONCE, follow};
use crate::cli::endpoints::Connection;
use crate::cli::output::{Failure, note, print_error, time};

/// A table whose last moment is older than the newest one by this much does not hold the others
/// back.
const LATE_MS: u64 = 10 * 60 * 1000;

pub(super) async fn run(
    connection: &Connection,
    from: Option<String>,
    wanted_ms: Option<u64>,
    bars: &MultiProgress,
) -> Result<(), Failure> {
    let url = &from.map(absolute).unwrap_or_default();
    let mut tables = list(connection, url).await?;
    tables.retain(|StoredTable { table_name, is_deleted, latest_ms, problem, .. }| {
        // With a problem, the last moment may be before the deletion.
        let is_later = |wanted_ms| wanted_ms >= *latest_ms && problem.is_none();
        let is_gone = *is_deleted && wanted_ms.is_none_or(is_later);
        if is_gone {
            let deleted = time(*latest_ms);
            note(format_args!("skipping {table_name}, which was deleted at {deleted}"));
        }
        !is_gone
    });
    if tables.is_empty() {
        return Err(Failure::refused("the store has no table to restore"));
    }
    if wanted_ms.is_none() {
        check_last_moments(connection, &tables).await?;
    }
    let common_ms = common_moment(&tables).map(|last_ms| last_ms.min(wanted_ms.unwrap_or(last_ms)));
    let restores = tables.iter().map(|table| async move {
        let name = &table.table_name;
        let mut request = connection.client.restore_stored_table().store_url(url);
        let moment_ms = common_ms.filter(|moment_ms| contains(table, *moment_ms));
        if let Some(why) = &table.problem {
            bars.suspend(|| note(format_args!("WARNING: {name}: {why}")));
        }
        // A table that has passed `check_last_moments` with a problem exists, and is skipped below.
        let accepted_ms = Some(table.latest_ms).filter(|ms| *ms > 0 && table.problem.is_some());
        if let Some(moment_ms) = moment_ms.or(wanted_ms).or(accepted_ms) {
            request = request.moment_ms(moment_ms);
        }
        let mut started = request.source_table_name(name).target_table_name(name).send().await;
        if started.as_ref().is_err_and(stator_client::Error::is_resource_in_use) {
            started = connection.client.describe_restore().table_name(name).send().await;
            if started.as_ref().is_ok_and(|restore| restore.is_complete) {
                bars.suspend(|| note(format_args!("skipping {name}, which exists already")));
                return true;
            }
        }
        let own_ms = started.as_ref().ok().and_then(|restore| restore.moment_ms);
        if let Some(moments) = own_ms.zip(common_ms).filter(|(own, common)| own != common) {
            let (own, common) = (time(moments.0), time(moments.1));
            let warning = format!("WARNING: {name} is restored as of {own}, not {common}");
            bars.suspend(|| note(warning));
        }
        let result = follow(connection, started, bars).await;
        result.map_err(|why| bars.suspend(|| print_error(&format!("{name}: {why}")))).is_ok()
    });
    let results: Vec<bool> =
        futures::stream::iter(restores).buffer_unordered(AT_ONCE).collect().await;
    note("Backups contain no access keys and no other regions: create and add those again.");
    match results.iter().filter(|is_restored| !**is_restored).count() {
        0 => Ok(()),
        failed => {
            Err(Failure::refused(format!("{failed} of {} tables are not restored", tables.len())))
        }
    }
}

/// Fails if a table would come back as of an earlier moment than its last one. Then no table is
/// restored, because their common moment depends on all of them.
async fn check_last_moments(
    connection: &Connection,
    tables: &[StoredTable],
) -> Result<(), Failure> {
    let mut result = Ok(());
    for StoredTable { table_name: name, latest_ms, problem, .. } in tables {
        let Some(why) = problem.as_ref().filter(|_| *latest_ms > 0) else { continue };
        let existing = connection.client.describe_restore().table_name(name).send().await;
        if !existing.is_ok_and(|restore| restore.failure.is_none()) {
            note(format_args!("{name} can only be restored as of {}: {why}", time(*latest_ms)));
            result = Err(Failure::refused("no table is restored: add --to now to accept this"));
        }
    }
    result
}

/// The nodes have another working directory.
fn absolute(url: String) -> String {
    let path = std::path::absolute(&url).ok().filter(|_| !url.contains("://"));
    path.map_or(url, |path| path.display().to_string())
}

async fn list(connection: &Connection, url: &str) -> Result<Vec<StoredTable>, Failure> {
    let (mut request, mut tables) = (connection.client.list_stored_tables().store_url(url), vec![]);
    loop {
        let page = request.clone().send().await.map_err(|error| connection.failure(error))?;
        tables.extend(page.tables);
        let Some(last) = page.last_evaluated_table_name else { return Ok(tables) };
        request = request.exclusive_start_table_name(last);
    }
}

fn contains(table: &StoredTable, moment_ms: u64) -> bool {
    table
        .earliest_ms
        .is_some_and(|earliest_ms| (earliest_ms..=table.latest_ms).contains(&moment_ms))
}

/// The last moment that the tables with recovery have in common.
fn common_moment(tables: &[StoredTable]) -> Option<u64> {
    let ends = || tables.iter().filter(|it| it.earliest_ms.is_some()).map(|it| it.latest_ms);
    let newest_ms = ends().max()?;
    ends().filter(|latest_ms| newest_ms - latest_ms <= LATE_MS).min()
}
