//! `stator changes`: the changes of a table's items, printed as they happen.

use std::time::Duration;

use futures::TryStreamExt as _;
use serde_json::{Value, json};
use stator_client::{ItemChange, Since, WatchFrom};

use super::endpoints::{Connection, Endpoints};
use super::number;
use super::output::{Failure, Format, Output, note, note_if_slow, print};
use super::table::describe;
use super::values::Dialect;

/// How long to wait for a change before printing "Waiting for changes".
const NOTE_AFTER: Duration = Duration::from_secs(1);

/// Print the changes of a table's items as they happen
///
/// The table needs a stream: `stator table update TABLE --stream NEW_AND_OLD_IMAGES`.
///
/// A change with a `lost_region` is a conflict: two regions wrote the item before they had received
/// each other's write. `old` is that region's version, which was discarded, and `new` is the
/// version that was kept. The event is CONFLICT where the item did not change here. Only streams
/// with the view IMAGES_AND_CONFLICTS contain conflicts.
#[derive(Debug, clap::Args)]
pub(crate) struct Changes {
    /// Name of the table
    table: String,

    /// Start with the next change, not with the oldest one in the stream
    #[arg(long)]
    new: bool,

    /// Print all items first, and then their changes
    ///
    /// A change that is made while the items are read is printed after them, and the item may
    /// contain it already. --limit ends only at a place where --after can continue, which may be
    /// some hundreds of items later.
    #[arg(long, conflicts_with = "new")]
    items: bool,

    /// Continue at this place, which a run with --limit prints at its end; add --items again if
    /// that run had it
    #[arg(long, value_name = "PLACE", conflicts_with = "new")]
    after: Option<String>,

    /// Stop after this many changes [default: run until interrupted]
    #[arg(long, value_name = "COUNT", value_parser = number::from(1..=u32::MAX))]
    limit: Option<u32>,

    #[command(flatten)]
    dialect: Dialect,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

pub(crate) async fn run(command: Changes) -> Result<(), Failure> {
    let connection = command.endpoints.connect()?.about(&command.table);
    let since = if command.new { Since::Now } else { Since::Oldest };
    let table = &command.table;
    if describe(&connection, table).await?.latest_stream.is_none() {
        return Err(Failure::refused(format!(
            "the table {table} has no stream. Enable one: stator table update {table} --stream NEW_AND_OLD_IMAGES"
        )));
    }
    if command.items {
        return watch(&command, connection).await;
    }
    let followed = match &command.after {
        Some(position) => connection.client.follow_from(table, position).await,
        None => connection.client.follow(table, since).await,
    };
    let mut changes = followed.map_err(|error| connection.failure(error))?;
    let failure = |error: stator_client::Error| match error {
        error if error.is_resource_not_found() => Failure::refused(format!(
            "the stream of the table {table} does not exist any more: the table was deleted, or the stream was disabled and has expired"
        )),
        error => connection.failure(error),
    };
    let (mut printed, mut pending_note) = (0, Some(waiting_note(table)));
    while command.limit.is_none_or(|limit| printed < limit)
        && let Some(change) = note_if_slow(changes.try_next(), NOTE_AFTER, &mut pending_note)
            .await
            .map_err(failure)?
    {
        if printed > 0 && !command.output.json(Format::Json) {
            print("")?;
        }
        command.output.fields(&as_json(&change, command.dialect))?;
        printed += 1;
    }
    if command.limit == Some(printed) {
        note(format_args!("To continue, add --after '{}'", changes.token()));
    } else {
        note(
            "The stream was disabled. If the table has a new one, run the command again without --after.",
        );
    }
    Ok(())
}

/// Prints items and then their changes.
async fn watch(command: &Changes, connection: Connection) -> Result<(), Failure> {
    let mut watching = connection.client.watch(&command.table, WatchFrom::Items);
    if let Some(position) = &command.after {
        watching = watching.from_place(position);
    }
    let limit = command.limit.map_or(usize::MAX, |limit| limit as usize);
    let (mut printed, mut pending_note) = (0, Some(waiting_note(&command.table)));
    while printed < limit
        && let Some(next) = note_if_slow(watching.next(), NOTE_AFTER, &mut pending_note)
            .await
            .map_err(|error| connection.failure(error))?
    {
        let items = next.items.iter().map(|item| json!({ "item": command.dialect.json(item) }));
        let changes = next.changes.iter().map(|change| as_json(change, command.dialect));
        // Print the whole page even past the limit, because a watch can only resume between pages.
        for next in items.chain(changes) {
            command.output.fields(&next)?;
            if !command.output.json(Format::Json) {
                print("")?;
            }
            printed += 1;
        }
    }
    match watching.place().filter(|_| printed >= limit) {
        Some(position) => note(format_args!("To continue, add --items --after '{position}'")),
        None => note("The stream was disabled."),
    }
    Ok(())
}

/// The note that is printed once if there are no changes at the moment.
fn waiting_note(table: &str) -> String {
    format!("Waiting for changes of the table {table}. Ctrl-C stops.")
}

fn as_json(change: &ItemChange, dialect: Dialect) -> Value {
    let mut fields = json!({
        "event": change.event_name.name(),
        "event_id": change.event_id,
        "keys": dialect.json(&change.keys),
        "created_ms": change.created_ms,
        "sequence_number": change.sequence_number,
    });
    let images = [("old", &change.old_image), ("new", &change.new_image)];
    for (name, image) in
        images.into_iter().filter_map(|(name, image)| Some((name, image.as_ref()?)))
    {
        fields[name] = dialect.json(image);
    }
    if change.by_expiry {
        fields["by_expiry"] = true.into();
    }
    if let Some(region) = &change.lost_region {
        fields["lost_region"] = region.as_str().into();
    }
    fields
}
