//! `stator restore`: creates tables from a moment of their recovery, or from a backup.

mod all;
mod moment;

use futures::{StreamExt as _, TryStreamExt as _};
use indicatif::{MultiProgress, ProgressBar};
use stator_client::api::RestoreDescription;

use super::backup::{self, POLL_EVERY, StoreWatch};
use super::endpoints::{Connection, Endpoints};
use super::output::{self, Failure, counted, note, print, time};

/// How many tables are restored at the same time.
const AT_ONCE: usize = 8;

/// Create a table from an earlier moment of another one, or from a backup
///
/// The source table stays as it is, and may have been deleted. The restore continues in the cluster
/// if this command ends.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("source").required(true))]
pub(crate) struct Restore {
    /// Tables with point-in-time recovery. Several tables are restored to the same moment
    #[arg(value_name = "TABLE", group = "source")]
    tables: Vec<String>,

    /// Restore this backup, by its name or ARN
    #[arg(long, group = "source", conflicts_with = "to")]
    backup: Option<String>,

    /// Restore all tables of a lost cluster, with their names, indexes and settings
    #[arg(long, group = "source", conflicts_with = "names")]
    all: bool,

    /// Read this store, which must be the nodes' --backup-store, or one cluster's folder in it
    /// [default: the nodes' store]
    #[arg(long, value_name = "URL", conflicts_with_all = ["tables", "backup"])]
    from: Option<String>,

    /// Restore this moment, as in 2026-12-01T08:00:00Z or "10 minutes ago" [default: the last one]
    #[arg(long, value_name = "TIME", value_parser = moment::parse)]
    to: Option<u64>,

    /// Give the new tables these names [default: TABLE-restored]
    #[arg(long = "as", value_name = "NEW,...", value_delimiter = ',')]
    names: Vec<String>,

    #[command(flatten)]
    endpoints: Endpoints,
}

pub(crate) async fn run(restore: Restore) -> Result<(), Failure> {
    let Restore { tables, backup, all, from, to, names, endpoints } = restore;
    let connection = &endpoints.for_backup_store().connect()?;
    let (client, bars) = (&connection.client, &MultiProgress::new());
    if all {
        return all::run(connection, from, to, bars).await;
    }
    if let Some(backup) = backup {
        let backup = backup::find(connection, &backup).await?;
        let target = targets(std::slice::from_ref(&backup.table_name), names)?.concat();
        let request = client.restore_table_from_backup().backup_arn(backup.backup_arn);
        return follow(connection, request.target_table_name(target).send().await, bars).await;
    }
    let targets = targets(&tables, names)?;
    let moment_ms = common_moment(connection, &tables, to).await?;
    let restores = tables.iter().zip(targets).map(|(source, target)| async move {
        let mut request = client.restore_table_to_point_in_time().source_table_name(source);
        if let Some(moment_ms) = moment_ms {
            request = request.moment_ms(moment_ms);
        }
        follow(connection, request.target_table_name(target).send().await, bars).await
    });
    futures::stream::iter(restores).buffer_unordered(AT_ONCE).try_collect().await
}

/// The names of the new tables.
fn targets(sources: &[String], names: Vec<String>) -> Result<Vec<String>, Failure> {
    match names.len() {
        0 => Ok(sources.iter().map(|source| format!("{source}-restored")).collect()),
        count if count == sources.len() => Ok(names),
        count => {
            let tables = sources.len();
            Err(Failure::usage(format!("--as has {count} names, but there are {tables} tables")))
        }
    }
}

/// Waits until all tables have uploaded the moment. Without one, chooses the last one that all have.
async fn common_moment(
    connection: &Connection,
    tables: &[String],
    wanted_ms: Option<u64>,
) -> Result<Option<u64>, Failure> {
    let (mut last_ms, mut is_noted) = (None::<u64>, false);
    for table in tables {
        let request = connection.client.describe_continuous_backups().table_name(table);
        let latest_ms = loop {
            let recovery = match request.clone().send().await {
                Ok(recovery) if recovery.recovery_days.is_some() => recovery,
                Err(error) if !error.is_resource_not_found() => {
                    return Err(connection.failure(error));
                }
                // The restore says why it refuses, or finds the deleted table.
                _ if wanted_ms.is_some() || tables.len() == 1 => break None,
                _ => {
                    return Err(Failure::refused(format!(
                        "{table} is deleted or has no recovery: choose a moment with --to"
                    )));
                }
            };
            let is_ahead = |ms: u64| recovery.latest_ms < ms && ms <= stator_machine::wall_ms();
            if !wanted_ms.is_some_and(is_ahead) || recovery.problem.is_some() {
                break Some(recovery.latest_ms);
            }
            if !std::mem::replace(&mut is_noted, true) {
                note("Waiting until that moment has reached the backup store.");
            }
            tokio::time::sleep(5 * POLL_EVERY).await;
        };
        last_ms = last_ms.into_iter().chain(latest_ms).min();
    }
    Ok(wanted_ms.or(last_ms))
}

/// Shows the progress of a restore until its table and indexes can be used.
async fn follow(
    connection: &Connection,
    started: stator_client::Result<RestoreDescription>,
    bars: &MultiProgress,
) -> Result<(), Failure> {
    let started = started.map_err(|error| connection.backup_failure(error))?;
    let name = &started.table_name;
    let bar = bars.add(match started.expected_item_count {
        0 => output::bar(ProgressBar::new_spinner(), "{spinner} {human_pos} items {msg} {elapsed}"),
        all => output::bar(ProgressBar::new(all), "{bar:30} {human_pos}/{human_len} {msg} {eta}"),
    });
    let (request, mut watch) =
        (connection.client.describe_restore().table_name(name), StoreWatch::new());
    let items = loop {
        let state = request.clone().send().await.map_err(|error| connection.failure(error))?;
        if let Some(why) = state.failure {
            return Err(Failure::refused(why));
        }
        if state.is_complete {
            break state.item_count;
        }
        bar.set_position(state.item_count);
        bar.set_message(format!("{name}{}", state.moment_ms.map_or(": indexes", |_| "")));
        watch.check(connection, name, &bar).await;
        tokio::time::sleep(POLL_EVERY).await;
    };
    drop(bar);
    let moment = started.moment_ms.map(|ms| format!(" as of {}", time(ms))).unwrap_or_default();
    bars.suspend(|| print(format_args!("restored {name}: {}{moment}", counted(items, "item"))))
}
