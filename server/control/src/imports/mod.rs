//! Writes the items of files into a table: an *import* into a new one, and a *bulk put* into one that
//! is in use.
//!
//! `input` reads the files. `positions` stores which exports `stator load` has loaded.

mod input;
mod operations;
mod plan;
mod positions;
mod run;

pub use self::operations::StartBulkPutItems;
