//! The file of `--skip-invalid`: a line of JSON for each item that was not loaded.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::output::Failure;

/// The file that lists the invalid items of a load.
pub(super) struct Skipped {
    pub(super) path: PathBuf,
    file: File,
}

impl Skipped {
    /// Opens the file. Only a resumed load continues one that has content.
    pub(super) fn open(path: PathBuf, is_resumed: bool) -> Result<Self, Failure> {
        let refused = |why: &dyn std::fmt::Display| {
            Failure::usage(format!("--skip-invalid {}: {why}", path.display()))
        };
        if !is_resumed && path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0) {
            return Err(refused(&"the file exists already. Give the name of a new file"));
        }
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&path);
        let file = file.map_err(|why| refused(&why))?;
        Ok(Self { path, file })
    }

    /// Writes an item's position, the reason, and `row`, which is JSON.
    pub(super) fn write(
        &mut self,
        file: &str,
        (number, line): (u64, Option<u64>),
        why: &str,
        row: Option<&str>,
    ) -> Result<(), Failure> {
        let text = format!(
            "{{\"file\":{},\"item\":{number},\"line\":{},\"error\":{},\"row\":{}}}\n",
            Value::from(file),
            json!(line),
            Value::from(why),
            row.unwrap_or("null")
        );
        self.file
            .write_all(text.as_bytes())
            .map_err(|why| Failure::refused(format!("cannot write {}: {why}", self.path.display())))
    }
}
