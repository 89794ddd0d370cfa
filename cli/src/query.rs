//! `stator query` and `stator scan`: many items, printed one per line as they arrive.

use serde_json::json;
use stator_client::request::read::Page;
use stator_client::{Item, Select};
use stator_model::limits::SCAN_SEGMENTS_MAX;

use super::endpoints::{Connection, Endpoints};
use super::item::show;
use super::output::{Failure, Format, Output, note, print, print_items};
use super::values::{Dialect, Substitutions};
use super::{keys, number};

/// Read the items with one partition key, in sort key order
#[derive(Debug, clap::Args)]
pub(crate) struct Query {
    /// Name of the table
    table: String,

    /// Value of the partition key, and then perhaps of the sort key; binaries in base64
    #[arg(value_name = "KEY", required_unless_present = "key_condition")]
    key_values: Vec<String>,

    /// Select items by this condition on the key, as in 'artist = :a AND begins_with(song, :s)'
    ///
    /// It needs the partition key's value, and may limit the sort key. --values defines :a and :s.
    #[arg(long, value_name = "EXPRESSION", conflicts_with = "key_values")]
    key_condition: Option<String>,

    /// Read in descending sort key order
    #[arg(long)]
    reverse: bool,

    #[command(flatten)]
    read: Read,
}

/// Read all items of a table
#[derive(Debug, clap::Args)]
pub(crate) struct Scan {
    /// Name of the table
    table: String,

    /// Read only this segment of a parallel scan, counted from 0
    #[arg(long, value_name = "NUMBER", requires = "segments", value_parser = number::from(0..=SCAN_SEGMENTS_MAX - 1))]
    segment: Option<u32>,

    /// Split the table into this many segments for a parallel scan
    #[arg(long, value_name = "COUNT", requires = "segment", value_parser = number::from(1..=SCAN_SEGMENTS_MAX))]
    segments: Option<u32>,

    #[command(flatten)]
    read: Read,
}

/// The flags that `query` and `scan` share.
#[derive(Debug, clap::Args)]
struct Read {
    /// Read this index instead of the table
    #[arg(long, value_name = "NAME")]
    index: Option<String>,

    /// Print only items that meet this condition, as in 'plays > :n'
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,

    /// Print only these attributes, separated by commas [default: all]
    #[arg(long, value_name = "EXPRESSION", conflicts_with = "count")]
    projection: Option<String>,

    #[command(flatten)]
    substitutions: Substitutions,

    /// Print only the number of items
    #[arg(long)]
    count: bool,

    /// Read at most this many items; --filter applies after that
    #[arg(long, value_name = "COUNT", value_parser = number::from(1..=u32::MAX))]
    limit: Option<u32>,

    /// Start after the item with this key, which a read with --limit prints at its end
    #[arg(long, value_name = "JSON|@FILE|-")]
    start_key: Option<String>,

    /// Use eventually consistent reads, which may miss the latest writes; this is the default for
    /// global indexes
    #[arg(long)]
    eventual: bool,

    /// Use strongly consistent reads, also for a global index
    #[arg(long, conflicts_with = "eventual")]
    consistent: bool,

    #[command(flatten)]
    dialect: Dialect,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,

    /// The names of the key attributes, which come first in a table.
    #[arg(skip)]
    keys: Vec<String>,
}

/// Sets the flags of [`Read`] on a request.
macro_rules! with_read {
    ($read:expr, $request:expr) => {{
        let read = &$read;
        let mut request = $request
            .set_expression_attribute_names(read.substitutions.names()?)
            .set_expression_attribute_values(read.substitutions.values(read.dialect)?);
        if read.eventual || read.consistent {
            request = request.consistent_read(read.consistent);
        }
        if let Some(index) = &read.index {
            request = request.index_name(index);
        }
        if let Some(filter) = &read.filter {
            request = request.filter_expression(filter);
        }
        if let Some(projection) = &read.projection {
            request = request.projection_expression(projection);
        }
        if read.count {
            request = request.select(Select::Count);
        }
        request
    }};
}

/// The number of items read so far.
#[derive(Default)]
struct Counts {
    items: u64,
    scanned: u64,
}

pub(crate) async fn query(mut query: Query) -> Result<(), Failure> {
    let connection = query.read.connect(&query.table).await?;
    let request = connection.client.query().table_name(&query.table);
    let mut request = with_read!(query.read, request.scan_index_forward(!query.reverse));
    let start = query.read.start_key()?;
    let mut parts = Vec::from_iter(query.key_condition);
    if parts.is_empty() {
        let keys = keys::attributes(&connection, &query.table, query.read.index.as_deref()).await?;
        if keys.len() < query.key_values.len() {
            return Err(keys::wrong_count(&query.table, &keys));
        }
        for (at, (name, value)) in keys::typed(&keys, &query.key_values)?.into_iter().enumerate() {
            parts.push(format!("#_key{at} = :_key{at}"));
            request = request.expression_attribute_names(format!("#_key{at}"), name);
            request = request.expression_attribute_values(format!(":_key{at}"), value);
        }
    }
    let request = request.key_condition_expression(parts.join(" AND "));
    let page = |start: Option<Item>, limit: Option<u32>| {
        let mut request = request.clone().set_exclusive_start_key(start);
        if let Some(limit) = limit {
            request = request.limit(limit);
        }
        request.send()
    };
    query.read.all(&connection, start, page).await
}

pub(crate) async fn scan(mut scan: Scan) -> Result<(), Failure> {
    let connection = scan.read.connect(&scan.table).await?;
    let mut request = connection.client.scan().table_name(&scan.table);
    if let (Some(segment), Some(segments)) = (scan.segment, scan.segments) {
        request = request.segment(segment).total_segments(segments);
    }
    let request = with_read!(scan.read, request);
    let page = |start: Option<Item>, limit: Option<u32>| {
        let mut request = request.clone().set_exclusive_start_key(start);
        if let Some(limit) = limit {
            request = request.limit(limit);
        }
        request.send()
    };
    scan.read.all(&connection, scan.read.start_key()?, page).await
}

impl Read {
    async fn connect(&mut self, table: &str) -> Result<Connection, Failure> {
        let connection = self.endpoints.connect()?.about(table);
        if self.output.format(Format::Json) == Format::Table {
            self.keys = keys::names(&connection, table).await;
        }
        Ok(connection)
    }

    fn start_key(&self) -> Result<Option<Item>, Failure> {
        let key = self.start_key.as_ref();
        key.map(|argument| self.dialect.item("--start-key", argument)).transpose()
    }

    /// Prints pages until the end or the limit. `read` gets the start key and the limit of a page.
    async fn all<F: Future<Output = stator_client::Result<Page>>>(
        &self,
        connection: &Connection,
        mut start: Option<Item>,
        read: impl Fn(Option<Item>, Option<u32>) -> F,
    ) -> Result<(), Failure> {
        let (mut counts, mut left) = (Counts::default(), self.limit);
        loop {
            let page = read(start, left).await.map_err(|error| connection.failure(error))?;
            self.page(&page, &mut counts)?;
            left = left.map(|left| left.saturating_sub(page.scanned_count));
            start = page.last_evaluated_key;
            if start.is_none() || left == Some(0) {
                return self.end(&counts, start);
            }
        }
    }

    fn page(&self, page: &Page, counts: &mut Counts) -> Result<(), Failure> {
        let format = self.output.format(Format::Json);
        if format == Format::Table {
            print_items(&page.items, &self.keys)?;
        }
        for item in page.items.iter().filter(|_| format != Format::Table) {
            if format == Format::Text && counts.items > 0 {
                print("")?;
            }
            show(item, self.dialect, self.output)?;
            counts.items += 1;
        }
        if self.count {
            counts.items += u64::from(page.count);
        }
        counts.scanned += u64::from(page.scanned_count);
        Ok(())
    }

    /// Prints the count, and how to continue after a limit.
    fn end(&self, counts: &Counts, next: Option<Item>) -> Result<(), Failure> {
        if self.count && self.output.json(Format::Json) {
            print(json!({ "count": counts.items, "scanned": counts.scanned }))?;
        } else if self.count {
            print(counts.items)?;
        }
        if let Some(next) = next {
            note(format_args!(
                "There may be more items. To continue, add --start-key '{}'",
                self.dialect.json(&next)
            ));
        }
        Ok(())
    }
}
