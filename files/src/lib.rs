//! Reads files of items, whose format is recognized by their content, and writes CSV.
//!
//! [`Source::open`] recognizes a file, and [`Source::read`] passes each change in it to the caller. The data takes these steps:
//!
//! 1. `compression` unpacks gzip and zstd.
//! 2. `encoding` turns UTF-16 and code pages into UTF-8, and refuses what is not valid text.
//! 3. `sample` keeps the start of the text, from which `kinds` recognizes the kind of the file.
//! 4. The kind's function reads the text to its end. `json` splits JSON into objects, and `change` converts each object.
//!
//! [`export`] finds the data files of a DynamoDB export to S3.
//!
//! # Invariants
//! - A file is read once, from start to end, so that it can be a pipe.
//! - Memory is bounded: by 1 MiB for the sample, 32 MiB for one item, and the window of the compression.
//! - Nothing is guessed silently. A file that can be read in two ways is refused with the cause and the fix.

mod change;
mod compression;
mod encoding;
pub mod export;
mod json;
mod kinds;
mod sample;
#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

pub use encoding_rs::Encoding;
use stator_model::schema::KeyAttribute;
use stator_model::value::AttributeType;

pub use self::change::Change;
use self::kinds::{Input, Kind};
pub use self::kinds::{dump, table};
use self::sample::Sample;
use self::text::Text;

/// An open input file whose format has been detected.
pub struct Source {
    kind: &'static Kind,
    sample: Sample,
    text: Text,
}

/// A put or delete, with its position in the file.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The put or delete to apply to the table.
    pub change: Change,
    /// The number of the change in the file, counted from 1.
    pub number: u64,
    /// The line where the change starts, for files with one item on each line.
    pub line: Option<u64>,
}

impl fmt::Display for Record {
    /// Writes the position in the file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "item {} (line {line})", self.number),
            None => write!(f, "item {}", self.number),
        }
    }
}

/// The types of the columns in a CSV file or similar table. Columns without a type are strings.
#[derive(Clone, Debug, Default)]
pub struct Columns {
    /// The primary key. The file must have these columns.
    pub keys: Vec<KeyAttribute>,
    /// The keys of indexes.
    pub index_keys: Vec<KeyAttribute>,
    /// The types that the user specified. The file must have these columns, too.
    pub types: BTreeMap<String, AttributeType>,
}

impl Source {
    /// Recognizes a file. Returns `None` if it is empty. `code_page` applies to text that is not Unicode.
    ///
    /// # Errors
    /// The file cannot be read or decoded, or its format is not supported.
    pub fn open(
        from: impl Read + Send + 'static,
        code_page: Option<&'static Encoding>,
    ) -> Result<Option<Self>, String> {
        let (sample, text) =
            text::open(Box::new(from), code_page).map_err(|why| why.to_string())?;
        if sample.text.trim().is_empty() {
            return Ok(None);
        }
        let kind = kinds::recognize(&sample)?;
        Ok(Some(Self { kind, sample, text }))
    }

    /// The name of the file's kind.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        self.kind.name
    }

    /// The schema of the table, if the file was written by `stator dump`.
    ///
    /// # Errors
    /// If the first line of the dump is invalid.
    pub fn header(&self) -> Result<Option<dump::Header>, String> {
        let is_dump = self.kind.name == dump::KIND.name;
        is_dump.then(|| dump::Header::parse(&self.sample.text)).transpose()
    }

    /// Parses the first change from the buffered start of the file, so that the caller can check it before loading.
    /// Returns `None` if the buffer holds no complete change.
    ///
    /// # Errors
    /// The errors of [`Source::read`].
    pub fn first(&self, columns: &Columns) -> Result<Option<Record>, String> {
        let mut first = None;
        let mut each = |record| {
            first = Some(record);
            Err("one is enough".to_owned())
        };
        let is_cut = Arc::new(AtomicBool::new(false));
        let rest: Box<dyn Read + Send> = if self.sample.is_whole {
            Box::new(io::empty())
        } else {
            Box::new(Cut(Arc::clone(&is_cut)))
        };
        let text = text::continued(&self.sample, rest);
        let input = Input { sample: &self.sample, text, columns, each: &mut each };
        let read = (self.kind.read)(input);
        match read {
            Err(why) if first.is_none() && !is_cut.load(Relaxed) => Err(why),
            _ => Ok(first),
        }
    }

    /// Reads the file to its end, and passes each change to `each`. Returns notes for the user about omitted rows and values that may have been
    /// misread.
    ///
    /// # Errors
    /// The file cannot be read, its content is invalid, or `each` returns an error.
    pub fn read(
        self,
        columns: &Columns,
        each: &mut dyn FnMut(Record) -> Result<(), String>,
    ) -> Result<Vec<String>, String> {
        (self.kind.read)(Input { sample: &self.sample, text: self.text, columns, each })
    }
}

/// A reader that is placed after the sample. It fails every read and sets its flag, to show that the parser ran past the sample.
struct Cut(Arc<AtomicBool>);

impl Read for Cut {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.0.store(true, Relaxed);
        Err(io::Error::other("the sample ends here"))
    }
}
