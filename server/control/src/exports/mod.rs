//! Writes the items of a moment, or the changes between two moments, in DynamoDB's layout.
//!
//! It reads only the archive, so it costs the table nothing. The name and the contents of each file
//! follow from the recorded progress, so a repeated step overwrites its own file. The summary is
//! written last.
//!
//! `run` writes JSON and the manifests. `parquet` writes its files from several `ranges` at a time.

mod converter;
mod layout;
mod operations;
mod parquet;
mod plan;
mod ranges;
mod run;
