//! `stator backup schedule`: shows, sets or removes the backup schedule of a table.

use serde_json::json;
use stator_server::config::parse_duration;

use super::note_shared_disk;
use crate::endpoints::Endpoints;
use crate::output::{Failure, Format, Output, print, print_columns, time};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the table
    table: String,
    /// Back up the table at this interval, such as 6h or 1d
    #[arg(long, value_name = "TIME", value_parser = parse_ms, requires = "keep")]
    every: Option<u64>,
    /// Delete each new scheduled backup after this time, such as 30d
    #[arg(long, value_name = "TIME", value_parser = parse_ms, requires = "every")]
    keep: Option<u64>,
    /// Remove the schedule. Its backups still expire
    #[arg(long, conflicts_with_all = ["every", "keep"])]
    off: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

fn parse_ms(text: &str) -> Result<u64, String> {
    parse_duration(text).map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Formats a time in the largest unit that needs no fraction.
fn show_ms(ms: u64) -> String {
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)];
    let (name, unit) = units.into_iter().find(|it| ms.is_multiple_of(it.1)).unwrap_or(("ms", 1));
    format!("{}{name}", ms / unit)
}

pub(super) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { table, every, keep, off, output, endpoints } = arguments;
    let connection = endpoints.connect()?.about(&table);
    let update = connection.client.update_backup_schedule().table_name(&table);
    let answer = match every.zip(keep) {
        Some((every, keep)) => update.interval_ms(every).retention_ms(keep).send().await,
        None if off => update.disables(true).send().await,
        None => connection.client.describe_backup_schedule().table_name(&table).send().await,
    };
    let schedule = answer.map_err(|error| connection.backup_failure(error))?;
    note_shared_disk(schedule.shares_disk && every.is_some());
    let (last, next) = (schedule.last_backup_ms.map(time), schedule.next_backup_ms.map(time));
    let state = match schedule.interval_ms {
        None => "off",
        Some(_) if schedule.is_overdue => "overdue",
        Some(_) => "on",
    };
    if output.json(Format::Text) {
        return print(json!({
            "table": table,
            "state": state,
            "interval_ms": schedule.interval_ms,
            "retention_ms": schedule.retention_ms,
            "last": last,
            "next": next,
        }));
    }
    let (every, keep) = (schedule.interval_ms.map(show_ms), schedule.retention_ms.map(show_ms));
    let row = [Some(table), Some(state.to_owned()), every, keep, last, next];
    print_columns(&[
        ["TABLE", "STATE", "EVERY", "KEEP", "LAST", "NEXT"].map(str::to_owned),
        row.map(|cell| cell.unwrap_or_else(|| "-".to_owned())),
    ])
}
