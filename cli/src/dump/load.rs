//! `stator load`: from files to a table.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;

use stator_client::RetryPolicy;
use stator_files::{Columns, Encoding, Options, Risk};
use stator_model::limits::TABLE_PARTITIONS_MAX;
use stator_model::schema::{KeyAttribute, KeySchema};
use stator_model::value::AttributeType;

use super::exports::{self, Tracking};
use super::is_stdin;
use super::progress::{CurrentFile, LoadProgress, ProgressFile, Tracker};
use super::rounds::{self, Rounds};
use super::skipped::Skipped;
use super::sources::{Files, Opened, inputs};
use super::target::{Plan, SampledTypes, add_indexes, columns, table_for};
use crate::endpoints::Endpoints;
use crate::output::{Failure, counted, note};
use crate::{accept, number, table};

/// The number of items to load between two saves of the progress file.
const SAVE_EVERY: u64 = 1000;
const RISKS: [Risk; 5] = [
    Risk::RepeatedKeys,
    Risk::MissingData,
    Risk::DroppedColumns,
    Risk::AmbiguousValues,
    Risk::UnusedTypes,
];

/// Write the items in files into a table
///
/// Recognizes the format of each file: dumps of `stator dump`, JSON lines and arrays (plain or
/// DynamoDB's JSON), exports of DynamoDB to S3, output of `aws dynamodb scan`, files for
/// `aws dynamodb batch-write-item`, models of NoSQL Workbench, exports of Data Pipeline and Hive,
/// Parquet, and CSV or TSV with a header. Files of text can be compressed with gzip or zstd.
///
/// An item replaces the stored one with the same key, so the same file can be loaded again. Continue a
/// load that was interrupted with --resume.
#[derive(Debug, clap::Args)]
pub(crate) struct LoadArgs {
    /// Name of the table to write to
    table: String,

    /// Files to read, in this order: - is standard input, and a folder is an export to S3, Parquet
    /// files, or output of dynamodump, Data Pipeline or Spark
    ///
    /// Exports are loaded in the order of their times. They must be of one table, and leave no gap.
    #[arg(value_name = "FILE", default_value = "-")]
    files: Vec<PathBuf>,

    /// Create the table with this partition key and sort key if it does not exist, as in
    /// artist:S,song:S
    ///
    /// TYPE is S (string), N (number) or B (binary). A dump, a model of NoSQL Workbench and a
    /// backup of dynamodump contain the key.
    #[arg(long, value_name = "NAME:TYPE[,NAME:TYPE]", value_parser = primary_key)]
    key: Option<KeySchema>,

    /// Create the table with this many partitions, and its indexes with at most as many [default: as
    /// in the dump]
    #[arg(long, value_name = "COUNT", value_parser = number::from(1..=TABLE_PARTITIONS_MAX))]
    partitions: Option<u32>,

    /// Convert attributes to these types, as in price:N,sold:BOOL; other columns of CSV and TSV are
    /// strings, except keys
    ///
    /// TYPE is S, N, B (base64) or BOOL; or L, M, SS, NS or BS, written as JSON or as in DynamoDB's
    /// console. In JSON files, strings are converted like cells, and arrays to sets.
    #[arg(long, value_name = "NAME:TYPE,...", value_parser = types)]
    types: Vec<BTreeMap<String, AttributeType>>,

    /// Read quotes in CSV and TSV as ordinary characters
    #[arg(long)]
    no_quotes: bool,

    /// Read CSV as `stator dump` writes it: remove the apostrophes before formulas, and keep all
    /// spaces
    ///
    /// This is the default for a dump that has its FILE.stator-dump beside it.
    #[arg(long, conflicts_with = "no_quotes")]
    from_dump: bool,

    /// Load a dump of a table with a label into a table without that label
    #[arg(long)]
    ignore_label: bool,

    /// Load exports and files of changes in the given order, without checking their tables and times
    #[arg(long)]
    as_given: bool,

    /// Skip invalid items, and write them to this new file as JSON lines, with their position and
    /// the reason
    #[arg(long, value_name = "FILE")]
    skip_invalid: Option<PathBuf>,

    /// Continue with a note if the files have these risks of losing or misreading data
    #[arg(long, value_name = "RISK,...", value_delimiter = ',', value_parser = accept::one_of(&RISKS))]
    accept: Vec<Risk>,

    /// Read files without a byte order mark in this encoding, as in windows-1252 [default: utf-8]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    encoding: Option<&'static Encoding>,

    /// Continue a load that was interrupted
    #[arg(long)]
    resume: bool,

    #[command(flatten)]
    endpoints: Endpoints,
}

/// Parses a primary key.
fn primary_key(text: &str) -> Result<KeySchema, String> {
    let attribute = |(name, key_type)| KeyAttribute { name, key_type };
    let (partition, sort) = table::primary_key(text)?;
    Ok(KeySchema::new(attribute(partition), sort.map(attribute)))
}

/// Parses names with their types. A comma before the first colon of a name is part of that name.
fn types(text: &str) -> Result<BTreeMap<String, AttributeType>, String> {
    let (mut types, mut start, mut end) = (BTreeMap::new(), 0, 0);
    for part in text.split(',') {
        end += part.len();
        let column = text[start..end].rsplit_once(':').and_then(|(name, kind)| {
            let kind =
                AttributeType::from_name(kind).filter(|kind| *kind != AttributeType::Null)?;
            Some((name.to_owned(), kind))
        });
        end += 1;
        if let Some((name, kind)) = column {
            types.insert(name, kind);
            start = end;
        } else if part.contains(':') {
            break;
        }
    }
    (start == end).then_some(types).ok_or_else(|| "expected a name and a type, as in price:N. Types are S, N, B, BOOL, L, M, SS, NS and BS".to_owned())
}

fn encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(name.as_bytes()).ok_or_else(|| {
        "expected the name of an encoding, as in windows-1252, shift_jis or utf-16le".to_owned()
    })
}

pub(crate) async fn load(load: LoadArgs) -> Result<(), Failure> {
    // A load also outlasts a change of leader in a cluster that remembers no calls. It replaces
    // the items with its keys in any case, also those that others write meanwhile.
    let mut retry = RetryPolicy::default();
    retry.resend_uncertain_writes = true;
    let connection = load.endpoints.connect_with(retry)?.about(&load.table);
    let has_stdin = load.files.iter().any(|file| is_stdin(file));
    if has_stdin && load.resume {
        return Err(Failure::usage(
            "--resume needs a FILE: a load from standard input cannot be resumed",
        ));
    }
    let mut options = Options::default();
    options.table.clone_from(&load.table);
    (options.no_quotes, options.from_dump) = (load.no_quotes, load.from_dump);
    options.has_encoding_flag = true;
    options.skip_invalid = load.skip_invalid.is_some();
    let accepted = load.accept.iter().copied().collect();
    options.accepted = accepted;
    let mut inputs = inputs(&load.files, &load.table)?;
    let exports = if load.as_given { Vec::new() } else { exports::sort(&mut inputs)? };
    let has_exports = inputs.iter().flat_map(|it| &it.1).any(|folder| folder.export.is_some());
    let names = inputs.iter().map(|(path, _)| path.display().to_string()).collect();
    let mut files = Files::list(inputs, load.encoding, options)?;
    files.as_given = load.as_given;
    let mut first = files.open()?;
    // An export may have no items, but a file without any is likelier a mistake.
    if first.is_none() && !load.files.iter().any(|file| file.is_dir()) {
        return Err(Failure::refused("there are no items in the files"));
    }
    let mut definition = files.definition.take();
    if let Some(first) = &first
        && let Some(found) = first.source.definition().map_err(|why| first.refused(why))?
    {
        definition = Some((first.name.clone(), found));
    }
    let plan = Plan::of(definition, load.key.as_ref())?.with_partitions(load.partitions);
    let plan = plan.ignoring_label(load.ignore_label);
    let types: BTreeMap<_, _> = load.types.into_iter().flatten().collect();
    let skipped = load.skip_invalid.map(|path| Skipped::open(path, load.resume)).transpose()?;
    let check = |schema: &KeySchema| {
        let columns = columns(&load.table, schema, &[], &types)?;
        let Some(first) = &first else { return Ok(()) };
        let record = first.source.first(&columns).map_err(|why| first.refused(why))?;
        let Some(record) = record.filter(|_| skipped.is_none()) else { return Ok(()) };
        let checked = rounds::check(&load.table, schema, &record.change);
        checked.map(drop).map_err(|why| first.refused(format_args!("{record}{why}")))
    };
    let (table, is_new) = table_for(&connection, &load.table, &plan, check).await?;
    let indexes = if is_new { Ok(Vec::new()) } else { connection.client.indexes_of(&table).await };
    let indexes = indexes.map_err(|error| connection.failure(error))?;
    if !is_new && load.partitions.is_some_and(|wanted| wanted != table.partitions) && !load.resume {
        return Err(Failure::usage(format!(
            "--partitions applies to a new table, but {0} exists with {1}: leave the flag out, load \
             into another table, or empty this one with `stator table truncate {0} --partitions COUNT`",
            load.table,
            counted(table.partitions, "partition")
        )));
    }
    let file = match &load.files[..] {
        [first, ..] if !has_stdin => Some(ProgressFile::of_load(first, &load.table)),
        _ => None,
    };
    let mut progress = LoadProgress {
        table: load.table.clone(),
        table_id: table.table_id,
        is_new,
        items: 0,
        skipped: 0,
        files: names,
        current: CurrentFile::default(),
    };
    if let Some(file) = &file
        && load.resume
    {
        progress.resume(file.read(|before: &LoadProgress| before.table == load.table)?)?;
        let current = &progress.current.name;
        if !current.is_empty() && first.as_ref().is_none_or(|first| first.name != *current) {
            first = Some(files.skip_to(current)?.ok_or_else(|| {
                Failure::refused(format!(
                    "--resume: the load was interrupted in the file {current}, which is missing. Load all of the data: leave out --resume"
                ))
            })?);
        }
    }
    let columns = columns(&load.table, &table.key_schema, &indexes, &types)?;
    if !is_new && (files.has_more() || first.as_ref().is_some_and(|it| it.source.is_table())) {
        files.types = SampledTypes::of_table(&connection, &load.table).await?;
    }
    let (is_new, size) = (progress.is_new, files.size);
    let tracking = Tracking { connection: &connection, table: &load.table };
    let position = tracking.begin(&exports, has_exports).await?;
    let tracker = Tracker::start(progress.clone(), file, size)?;
    let rounds = Rounds::new(&connection, &table, &indexes, skipped, accepted);
    let written = write_all(rounds, (files, first, columns), progress, &tracker);
    let written = match written.await {
        Ok(()) if is_new => add_indexes(&connection, &load.table, plan).await,
        written => written,
    };
    let written = match (written, position) {
        (Ok(()), Some(position)) => tracking.finish(&position).await,
        (written, _) => written,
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
        self.skipped = before.skipped;
        Ok(())
    }
}

/// Makes a resumed load read the earlier files too, so that it finds a risk among several files
/// again.
fn read_all_on_resume(
    progress: &LoadProgress,
    tracker: &Tracker<LoadProgress>,
) -> Result<(), Failure> {
    tracker.advance(LoadProgress { current: CurrentFile::default(), ..progress.clone() }, false)
}

/// Writes the changes in the files, except those that an earlier run has written.
async fn write_all(
    mut rounds: Rounds<'_>,
    (files, first, columns): (Files, Option<Opened>, Columns),
    mut progress: LoadProgress,
    tracker: &Tracker<LoadProgress>,
) -> Result<(), Failure> {
    let bytes = files.bytes.clone();
    let (mut changes, reader) = files.read(first, columns);
    // Both counters include the files that a resumed load skips.
    let mut read = progress.current.items_before;
    let mut deleted = progress.current.deletions_before;
    let mut saved = progress.items;
    let mut round = Vec::new();
    while changes.recv_many(&mut round, rounds::CHANGES).await > 0 {
        for change in &round {
            let record = change.record.as_ref();
            if record.map_or_else(|invalid| invalid.number, |record| record.number) == 1 {
                progress.current = CurrentFile {
                    name: change.file.to_string(),
                    items_before: read,
                    deletions_before: deleted,
                };
            }
            read += 1;
            deleted += u64::from(record.is_ok_and(|it| rounds.is_deletion(&it.change)));
        }
        // When resuming, skip the leading changes that the earlier run has already written.
        let new = usize::try_from(read.saturating_sub(progress.items)).unwrap_or(usize::MAX);
        let written = round.len().saturating_sub(new);
        let skipped = match rounds.recall(round.drain(..written)) {
            Ok(()) => rounds.write(round.drain(..)).await,
            Err(failure) => Err(failure),
        };
        if rounds.has_refused_repeat {
            read_all_on_resume(&progress, tracker)?;
        }
        progress.skipped += skipped?;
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
    rounds.check_table().await?;
    tracker.clear_bar();
    match notes.finish(rounds.accepted).and_then(|notes| Ok((notes, rounds.finish_repeats()?))) {
        Ok((notes, repeats)) => notes.iter().chain(&repeats).for_each(note),
        Err(why) => return read_all_on_resume(&progress, tracker).and(Err(Failure::refused(why))),
    }
    let LoadProgress { table, skipped, is_new, .. } = &progress;
    let loaded = progress.items.saturating_sub(deleted + skipped);
    if *skipped > 0 {
        let path = rounds.skipped().map(|file| format!(": see {}", file.path.display()));
        let text =
            format!("{} skipped{}", counted(*skipped, "invalid item"), path.unwrap_or_default());
        if *skipped == progress.items {
            let mut failure = Failure::refused(format!("no item is valid. {text}"));
            if *is_new {
                failure = failure.and(&format!(
                    "The load created the table {table}. If its key is wrong, run `stator table delete {table}`, and load again with another --key and a new file for --skip-invalid."
                ));
            }
            // A resumed load must read the corrected items from the start.
            let current = CurrentFile::default();
            tracker.advance(LoadProgress { items: 0, skipped: 0, current, ..progress }, false)?;
            return Err(failure);
        }
        note(text);
    }
    let deleted = if deleted > 0 { format!(", {deleted} deleted") } else { String::new() };
    note(format_args!("{} loaded into {table}{deleted}", counted(loaded, "item")));
    Ok(())
}
