//! The supported kinds of files.

use crate::change::Converter;
use crate::json::{self, Layout, Object};
use crate::sample::Sample;
use crate::text::Text;
use crate::{Columns, Record};

mod batch;
pub mod dump;
mod objects;
mod scan;
pub mod table;

/// A kind of file.
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    /// Whether a file that starts with this sample is of this kind.
    pub(crate) is: fn(&Sample) -> bool,
    /// Reads the file, and calls `Input::each` for each change. Returns warnings for the user.
    pub(crate) read: fn(Input<'_>) -> Result<Vec<String>, String>,
}

/// The kinds in the order in which they are tried. The last one accepts any text.
const KINDS: [&Kind; 5] = [&dump::KIND, &scan::KIND, &batch::KIND, &objects::KIND, &table::KIND];

/// Advice for an export in Amazon Ion.
pub(crate) const ION: &str =
    "it is in Amazon Ion. Export the table again with the format DYNAMODB_JSON";

/// Prefixes that identify unsupported formats, with advice for the user.
const REFUSED: [(&str, &str); 4] = [
    ("$ion_1_0", ION),
    ("```", "it starts with a code fence of Markdown (```). Remove the first and the last line"),
    ("//", "it starts with a comment, which JSON does not have. Remove the comment"),
    ("<", "it is XML or HTML. Save the data as JSON or CSV"),
];

/// A file that is being read.
pub(crate) struct Input<'a> {
    pub(crate) sample: &'a Sample,
    pub(crate) text: Text,
    pub(crate) columns: &'a Columns,
    pub(crate) each: &'a mut dyn FnMut(Record) -> Result<(), String>,
}

/// Selects the kind of a file.
///
/// # Errors
/// If no kind fits. The error says what to do.
pub(crate) fn recognize(sample: &Sample) -> Result<&'static Kind, String> {
    if sample.has("manifestFilesS3Key", b'"') || sample.has("dataFileS3Key", b'"') {
        return Err("it is the manifest of an export. Give the folder that it is in".to_owned());
    }
    let start = sample.text.trim_start();
    if let Some((_, why)) = REFUSED.iter().find(|(text, _)| start.starts_with(text)) {
        return Err((*why).to_owned());
    }
    let kind = KINDS.into_iter().find(|kind| (kind.is)(sample));
    kind.ok_or_else(|| "the format is unknown".to_owned())
}

impl Input<'_> {
    /// Reads a JSON file, and passes each change to `self.each`. First, `check` gets the name of the JSON member that
    /// contains the change, such as a table name, and can fail the read. Returns warnings for the user, and whether the
    /// last top-level value has a non-null pagination marker ([`Layout::Mark`]), such as `LastEvaluatedKey`.
    fn read_json(
        self,
        layout: &'static Layout,
        check: &mut dyn FnMut(&str) -> Result<(), String>,
    ) -> Result<(Vec<String>, bool), String> {
        let mut converter = Converter::new(&self.columns.keys);
        let mut each = |member: &str, object: Object| {
            check(member)?;
            (self.each)(converter.record(object)?)
        };
        let is_marked = json::read(self.text, layout, &mut each)?;
        Ok((converter.note.into_iter().collect(), is_marked))
    }
}
