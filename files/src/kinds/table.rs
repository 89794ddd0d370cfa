//! Tables of text: CSV, TSV and similar formats.
//!
//! The header is the first of the widest rows that name all primary key columns. It determines the separator, and rows
//! above it are ignored. Columns are strings, unless they are keys or the user gives a type. Empty cells, empty rows
//! and repeated headers are skipped.

mod quotes;
mod thousands;

use std::fmt::Write as _;
use std::io::{self, Read, Write};

use csv::{ReaderBuilder, StringRecord};
use serde_json::{Value, json};
use stator_model::value::AttributeType;
use stator_model::{AttributeValue, Item};
use stator_proto::json::{
    parse, value_from_dynamodb_json, value_from_plain_json, value_to_plain_json,
};

use self::quotes::Quotes;
use self::thousands::Thousands;
use super::{Input, Kind};
use crate::text::{Allowance, Text};
use crate::{Change, Columns, Record};

const SEPARATORS: &[u8] = b",;\t|";
/// The maximum number of rows to search for the header.
const HEADER_ROWS: usize = 50;
/// The maximum number of columns that an error names.
const NAMES_SHOWN: usize = 10;

pub(crate) const KIND: Kind = Kind { name: "table of text", is: |_| true, read };

fn rows<R: Read>(text: R, separator: u8) -> csv::Reader<R> {
    ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text)
}

/// The header of a table.
struct Header {
    separator: u8,
    /// The number of rows above the header.
    above: usize,
    /// The name and type of each column. The name can be empty if the column has no values.
    columns: Vec<(String, AttributeType)>,
    /// Whether a space follows each separator.
    is_spaced: bool,
}

impl Header {
    fn find(text: &str, columns: &Columns) -> Result<Self, String> {
        let candidates = SEPARATORS.iter().copied().flat_map(|separator| {
            let text = Quotes::lenient(text.as_bytes(), separator);
            let rows = rows(text, separator).into_records().map_while(Result::ok);
            rows.take(HEADER_ROWS).enumerate().map(move |(above, row)| (separator, above, row))
        });
        let candidates: Vec<_> = candidates.collect();
        let has_keys = |row: &StringRecord| {
            columns.keys.iter().all(|key| row.iter().any(|name| name.trim() == key.name))
        };
        let widest = |has_keys: &dyn Fn(&StringRecord) -> bool| {
            // Search in reverse to get the first of the widest rows, because `max_by_key` returns the last maximum.
            let rows = candidates.iter().rev().filter(|(.., row)| has_keys(row));
            rows.max_by_key(|(.., row)| row.len())
        };
        let Some((separator, above, row)) = widest(&has_keys) else {
            let header = widest(&|_| true).map(|(.., row)| row).cloned().unwrap_or_default();
            return Err(no_keys(&header, columns));
        };
        let names: Vec<&str> = row.iter().map(str::trim).collect();
        for (at, name) in names.iter().enumerate() {
            if !name.is_empty() && names[..at].contains(name) {
                return Err(format!("two columns have the name {name:?}. Rename one of them"));
            }
        }
        if let Some(name) = columns.types.keys().find(|name| !names.contains(&name.as_str())) {
            return Err(format!("there is no column {name:?}, which --types names"));
        }
        // Parse the raw header again to see whether a space follows each separator. `Quotes` has removed these spaces from `row`.
        let mut spaced = rows(text.as_bytes(), *separator).into_records().skip(*above);
        let is_spaced = |row: StringRecord| {
            row.len() > 1 && row.iter().skip(1).all(|name| name.starts_with(' '))
        };
        Ok(Self {
            separator: *separator,
            above: *above,
            is_spaced: spaced.next().and_then(Result::ok).is_some_and(is_spaced),
            columns: names.iter().map(|name| ((*name).to_owned(), columns.type_of(name))).collect(),
        })
    }

    /// Whether a row repeats the header, as happens when files are concatenated. A leading byte order mark is ignored.
    fn is_repeated_by(&self, row: &StringRecord) -> bool {
        let names = self.columns.iter().map(|(name, _)| name.as_str());
        row.iter().map(|cell| cell.trim_start_matches('\u{feff}').trim()).eq(names)
    }

    /// Converts a row. Returns `None` if it is empty.
    fn item(&self, row: &StringRecord) -> Result<Option<Item>, String> {
        if row.iter().all(|cell| cell.trim().is_empty()) {
            return Ok(None);
        }
        let (width, expected) = (row.len(), self.columns.len());
        if width < expected || row.iter().skip(expected).any(|cell| !cell.is_empty()) {
            return Err(format!(
                "the row has {width} cells, but the header has {expected}. A text with a separator, a quote or a line break needs quotes around it"
            ));
        }
        let mut item = Item::new();
        for ((name, kind), cell) in self.columns.iter().zip(row) {
            if cell.is_empty() {
                continue;
            }
            if name.is_empty() {
                return Err(format!("the column of {cell:?} has no name in the header"));
            }
            let value = value(*kind, cell).map_err(|why| format!("{name} is {cell:?}, {why}"))?;
            item.insert(name.clone(), value);
        }
        Ok(Some(item))
    }
}

impl Columns {
    fn type_of(&self, name: &str) -> AttributeType {
        let key = self.keys.iter().chain(&self.index_keys).find(|key| key.name == name);
        let key = key.map(|key| key.key_type.attribute_type());
        key.or_else(|| self.types.get(name).copied()).unwrap_or(AttributeType::S)
    }
}

/// Builds the error message for a file in which no row names all primary key columns.
fn no_keys(header: &StringRecord, columns: &Columns) -> String {
    let is_missing = |name: &str| !header.iter().any(|column| column.trim() == name);
    let key = columns.keys.iter().map(|key| key.name.as_str()).find(|name| is_missing(name));
    let mut text = format!(
        "there is no column {:?}, which is part of the primary key",
        key.unwrap_or_default()
    );
    let same =
        header.iter().find(|name| key.is_some_and(|key| name.trim().eq_ignore_ascii_case(key)));
    if let Some(same) = same {
        let _ = write!(
            text,
            ". The column {:?} differs by upper and lower case, which matters",
            same.trim()
        );
    }
    let names: Vec<_> =
        header.iter().take(NAMES_SHOWN).map(|name| format!("{:?}", name.trim())).collect();
    let more = if header.len() > NAMES_SHOWN { ", …" } else { "" };
    let _ = write!(text, ". The first row has {}{more}", names.join(", "));
    text
}

fn read(input: Input<'_>) -> Result<Vec<String>, String> {
    let header = Header::find(&input.sample.text, input.columns)?;
    let allowance = Allowance::of(&input.text);
    let text = Quotes::new(input.text, header.separator, header.is_spaced);
    let mut rows = rows(text, header.separator);
    let mut row = StringRecord::new();
    for _ in 0..=header.above {
        next(&mut rows, &mut row)?;
    }
    let (mut number, mut repeated) = (0, None);
    let mut thousands = vec![Thousands::default(); header.columns.len()];
    while let Some(line) = next(&mut rows, &mut row)? {
        allowance.renew();
        if header.is_repeated_by(&row) {
            repeated = repeated.or(Some(line));
            continue;
        }
        let with_line = |why| format!("line {line}: {why}");
        let Some(item) = header.item(&row).map_err(with_line)? else { continue };
        for (((_, kind), cell), seen) in header.columns.iter().zip(&row).zip(&mut thousands) {
            if *kind == AttributeType::N && !cell.is_empty() {
                seen.add(cell);
            }
        }
        number += 1;
        (input.each)(Record { change: Change::Put(item), number, line: Some(line) })?;
    }
    Ok(notes(&header, repeated, &thousands))
}

/// Reads the next row. Returns the line where it starts, or `None` after the last row.
fn next(
    rows: &mut csv::Reader<Quotes<Text>>,
    row: &mut StringRecord,
) -> Result<Option<u64>, String> {
    let is_row = rows.read_record(row).map_err(text_of)?;
    Ok(is_row.then(|| rows.get_mut().next_row()))
}

/// Creates notes for the user after the table was read. `repeated` is the first line that repeats the header.
fn notes(header: &Header, repeated: Option<u64>, thousands: &[Thousands]) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(line) = repeated {
        notes.push(format!("line {line} repeats the header. Such rows are left out"));
    }
    // Warn that `1.234` may mean 1234 only in semicolon-separated files, which are typical of locales with a decimal comma.
    let examples = header.columns.iter().zip(thousands).filter(|_| header.separator == b';');
    for ((name, _), example) in examples {
        if let Some(number) = example.example() {
            notes.push(format!(
                "{name} has numbers like {number}, whose point was read as a decimal point. If it stands between thousands, remove it and load the file again"
            ));
        }
    }
    notes
}

fn text_of(error: csv::Error) -> String {
    match error.into_kind() {
        csv::ErrorKind::Io(error) => error.to_string(),
        other => format!("invalid table: {other:?}"),
    }
}

/// Parses the text of a cell as a value of type `kind`.
fn value(kind: AttributeType, cell: &str) -> Result<AttributeValue, String> {
    let typed = |value: Value| {
        let value = value_from_dynamodb_json(&json!({ kind.name(): value }));
        value.map_err(|error| format!("not a valid {}: {}", kind.name(), error.message()))
    };
    let parsed = || {
        parse(cell.as_bytes())
            .map_err(|_| format!("not a {}, which is written as JSON", kind.name()))
    };
    match kind {
        AttributeType::S => Ok(AttributeValue::from(cell)),
        AttributeType::N => cell.trim().parse().map(AttributeValue::N).map_err(|_| {
            "not a number. Numbers have a decimal point and nothing between thousands, as in 1234.5".to_owned()
        }),
        AttributeType::Bool => match cell.trim().to_ascii_lowercase().as_str() {
            "true" => Ok(AttributeValue::Bool(true)),
            "false" => Ok(AttributeValue::Bool(false)),
            _ => Err("not true or false".to_owned()),
        },
        AttributeType::B => typed(cell.trim().into()),
        AttributeType::Null => typed(true.into()),
        AttributeType::Ss | AttributeType::Bs => typed(parsed()?),
        AttributeType::Ns => match parsed()? {
            Value::Array(numbers) => typed(numbers.iter().map(Value::to_string).collect()),
            other => typed(other),
        },
        AttributeType::L | AttributeType::M => {
            let value = value_from_plain_json(&parsed()?).map_err(|error| error.message().to_owned())?;
            let is_expected = value.attribute_type() == kind;
            is_expected.then_some(value).ok_or_else(|| format!("not a {}", kind.name()))
        }
    }
}

/// Writes items as CSV. Values that are not text, numbers, binaries or booleans are written as JSON, and null as an
/// empty cell.
pub struct Writer<W: Write> {
    rows: csv::Writer<W>,
    columns: Vec<String>,
}

impl<W: Write> Writer<W> {
    /// Writes the header.
    ///
    /// # Errors
    /// Writing to the output fails.
    pub fn new(to: W, columns: Vec<String>) -> io::Result<Self> {
        let mut rows = csv::Writer::from_writer(to);
        rows.write_record(&columns)?;
        Ok(Self { rows, columns })
    }

    /// Writes an item.
    ///
    /// # Errors
    /// Writing to the output fails.
    pub fn write(&mut self, item: &Item) -> io::Result<()> {
        let cells = self.columns.iter().map(|name| item.get(name).map(cell).unwrap_or_default());
        Ok(self.rows.write_record(cells)?)
    }

    /// Writes buffered rows.
    ///
    /// # Errors
    /// Writing to the output fails.
    pub fn flush(&mut self) -> io::Result<()> {
        self.rows.flush()
    }
}

fn cell(value: &AttributeValue) -> String {
    match value {
        AttributeValue::S(text) => text.clone(),
        AttributeValue::Null => String::new(),
        other => match value_to_plain_json(other) {
            // Binary values are base64.
            Value::String(text) => text,
            json => json.to_string(),
        },
    }
}
