//! `stator load`: from files to a table.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;

use stator_client::{RetryPolicy, TableDescription};
use stator_files::{Change, Columns, Encoding};
use stator_model::schema::{KeyAttribute, KeySchema};
use stator_model::value::AttributeType;

use super::progress::{CurrentFile, LoadProgress, ProgressFile, Tracker};
use super::rounds::{self, Rounds};
use super::sources::{Files, Opened, is_stdin};
use super::target::{Plan, add_indexes, columns, table_for};
use crate::cli::endpoints::{Connection, Endpoints};
use crate::cli::output::{Failure, note};
use crate::cli::table::key;

/// The number of items to load between two saves of the progress file.
const SAVE_EVERY: u64 = 1000;

/// Write the items in files into a table
///
/// Recognizes the format of each file: dumps of `stator dump`, JSON lines and arrays (plain or DynamoDB's JSON), exports of DynamoDB to S3,
/// output of `aws dynamodb scan`, files for `aws dynamodb batch-write-item`, and CSV or TSV with a header. Files can be compressed with gzip
/// or zstd.
///
/// An item replaces the one with the same key, so the same file can be loaded again. Continue a load that was interrupted with --resume.
#[derive(Debug, clap::Args)]
pub(crate) struct Load {
    /// Name of the table to write to
    table: String,

    /// Files to read, in this order: - is standard input, and a folder is an export to S3
    #[arg(value_name = "FILE", default_value = "-")]
    files: Vec<PathBuf>,

    /// Create the table with this partition key and sort key if it does not exist, as in artist:S,song:S
    ///
    /// TYPE is S (string), N (number) or B (binary). A dump of `stator dump` contains the key.
    #[arg(long, value_name = "NAME:TYPE[,NAME:TYPE]", value_parser = primary_key)]
    key: Option<KeySchema>,

    /// Give the types of columns in CSV and TSV, as in price:N,sold:BOOL; other columns are strings, except keys
    ///
    /// TYPE is S, N, B (base64) or BOOL; or L, M, SS, NS or BS, written as JSON.
    #[arg(long, value_name = "NAME:TYPE,...", value_delimiter = ',', value_parser = column)]
    types: Vec<(String, AttributeType)>,

    /// Read files that are not Unicode in this code page, as in windows-1252
    #[arg(long, value_name = "NAME", value_parser = code_page)]
    encoding: Option<&'static Encoding>,

    /// Continue a load that was interrupted
    #[arg(long)]
    resume: bool,

    #[command(flatten)]
    endpoints: Endpoints,
}

/// Parses a primary key.
fn primary_key(text: &str) -> Result<KeySchema, String> {
    let attribute = |text: &str| {
        let (name, key_type) = key(text)?;
        Ok::<_, String>(KeyAttribute { name, key_type })
    };
    let (partition, sort) = match text.split_once(',') {
        Some((partition, sort)) => (partition, Some(attribute(sort)?)),
        None => (text, None),
    };
    Ok(KeySchema::new(attribute(partition)?, sort))
}

/// Parses a column's name and type.
fn column(text: &str) -> Result<(String, AttributeType), String> {
    let column = text.rsplit_once(':').and_then(|(name, kind)| {
        let kind = AttributeType::from_name(kind).filter(|kind| *kind != AttributeType::Null)?;
        Some((name.to_owned(), kind))
    });
    column.ok_or_else(|| "expected a name and a type, as in price:N. Types are S, N, B, BOOL, L, M, SS, NS and BS".to_owned())
}

fn code_page(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(name.as_bytes()).ok_or_else(|| {
        "expected the name of a code page, as in windows-1252 or shift_jis".to_owned()
    })
}

pub(crate) async fn load(load: Load) -> Result<(), Failure> {
    // Resend writes with an unknown result: loading the same item twice is harmless.
    let mut retry = RetryPolicy::default();
    retry.resend_uncertain_writes = true;
    let connection = load.endpoints.connect_with(retry)?.about(&load.table);
    let has_stdin = load.files.iter().any(|file| is_stdin(file));
    if has_stdin && load.resume {
        return Err(Failure::usage(
            "--resume needs a FILE: a load from standard input cannot be resumed",
        ));
    }
    let mut files = Files::list(&load.files, load.encoding)?;
    let mut first =
        files.open()?.ok_or_else(|| Failure::refused("there are no items in the files"))?;
    let plan = Plan::of(&first, load.key.as_ref())?;
    let types: BTreeMap<_, _> = load.types.into_iter().collect();
    let check = |schema: &KeySchema| {
        let columns = columns(&load.table, schema, &[], &types)?;
        let record = first.source.first(&columns).map_err(|why| first.refused(why))?;
        let Some(record) = record else { return Ok(()) };
        let location = format!("{}: {record}", first.name);
        rounds::check(&load.table, schema, &location, &record).map(drop)
    };
    let (table, is_new) = table_for(&connection, &load.table, &plan, check).await?;
    let file = match &load.files[..] {
        [first, ..] if !has_stdin => Some(ProgressFile::of_load(first, &load.table)),
        _ => None,
    };
    let names: Vec<_> = load.files.iter().map(|file| file.display().to_string()).collect();
    let mut progress = LoadProgress {
        table: load.table.clone(),
        table_id: table.table_id,
        is_new,
        items: 0,
        files: names,
        current: CurrentFile::default(),
    };
    if let Some(file) = &file
        && load.resume
    {
        progress.resume(file.read(|before: &LoadProgress| before.table == load.table)?)?;
        let current = &progress.current.name;
        if !current.is_empty() && *current != first.name {
            first = files.skip_to(current)?.ok_or_else(|| {
                Failure::refused(format!(
                    "--resume: the load was interrupted in the file {current}, which is missing. Load all of the data: leave out --resume"
                ))
            })?;
        }
    }
    let columns = columns(&load.table, &table.key_schema, &table.global_indexes, &types)?;
    let (is_new, size) = (progress.is_new, files.size);
    let tracker = Tracker::start(progress.clone(), file, size)?;
    let written = write_all(&connection, &table, (files, first, columns), progress, &tracker);
    let written = match written.await {
        Ok(()) if is_new => add_indexes(&connection, &load.table, plan.indexes).await,
        written => written,
    };
    if let Err(failure) = written {
        return Err(tracker.failed(failure));
    }
    tracker.finish();
    Ok(())
}

impl LoadProgress {
    /// Continues an earlier load.
    ///
    /// # Errors
    /// If the earlier load had another table or other files.
    fn resume(&mut self, before: Self) -> Result<(), Failure> {
        if before.table_id != self.table_id {
            return Err(Failure::refused(format!(
                "--resume: the table {} was deleted and created again after the load began. Load all of the data: leave out --resume",
                self.table
            )));
        }
        if !before.files.is_empty() && before.files != self.files {
            return Err(Failure::usage(format!(
                "--resume: the load that was interrupted has other files: {}",
                before.files.join(" ")
            )));
        }
        (self.items, self.is_new, self.current) = (before.items, before.is_new, before.current);
        Ok(())
    }
}

/// Writes the changes in the files, except those that an earlier run has written.
async fn write_all(
    connection: &Connection,
    table: &TableDescription,
    (files, first, columns): (Files, Opened, Columns),
    mut progress: LoadProgress,
    tracker: &Tracker<LoadProgress>,
) -> Result<(), Failure> {
    let name = &table.table_name;
    let bytes = files.bytes.clone();
    let (mut changes, reader) = files.read(first, columns);
    let mut rounds = Rounds::new(connection, name, &table.key_schema);
    // Both counters include the files that a resumed load skips.
    let mut read = progress.current.items_before;
    let mut deleted = progress.current.deletions_before;
    let mut saved = progress.items;
    let mut round = Vec::new();
    while changes.recv_many(&mut round, rounds::CHANGES).await > 0 {
        for change in &round {
            if change.record.number == 1 {
                progress.current = CurrentFile {
                    name: change.file.to_string(),
                    items_before: read,
                    deletions_before: deleted,
                };
            }
            read += 1;
            deleted += u64::from(matches!(change.record.change, Change::Delete(_)));
        }
        // When resuming, skip the leading changes that the earlier run has already written.
        let new = usize::try_from(read.saturating_sub(progress.items)).unwrap_or(usize::MAX);
        let written = round.len().saturating_sub(new);
        rounds.write(round.drain(..).skip(written)).await?;
        progress.items = progress.items.max(read);
        tracker.show(bytes.load(Relaxed), progress.items);
        let is_due = progress.items >= saved + SAVE_EVERY;
        if is_due {
            saved = progress.items;
        }
        tracker.advance(progress.clone(), is_due)?;
    }
    let notes = reader.await;
    let notes = notes.map_err(|error| Failure::refused(format!("reading failed: {error}")))??;
    if read < progress.items {
        return Err(Failure::refused(format!(
            "--resume: the files have {read} items, fewer than the load had written when it was interrupted. Load all of the data: leave out --resume"
        )));
    }
    tracker.clear_bar();
    notes.iter().for_each(note);
    let loaded = progress.items.saturating_sub(deleted);
    match deleted {
        0 => note(format_args!("{loaded} items loaded into {name}")),
        _ => note(format_args!("{loaded} items loaded into {name}, {deleted} deleted")),
    }
    Ok(())
}
