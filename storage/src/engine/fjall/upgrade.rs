//! Switches an older engine to compressed sorted files and partitioned filters while it opens.
//!
//! New options apply only when fjall opens the database, so the switch opens it twice. The options
//! are replaced atomically: after a kill, the next start finds the switch done or repeats it.
//!
//! `server/control/src/upgrade` lists all parts of an upgrade, and says where a new one belongs.

use std::path::Path;

use super::OpenDatabase;
use super::stored_options::{compressed, has_partitioned_filters, replace};
use crate::engine::EngineOptions;
use crate::error::Result;

/// Opens the database like [`OpenDatabase::new`], and switches it if it has older options.
pub(super) fn open_and_switch(dir: &Path, options: &EngineOptions) -> Result<(OpenDatabase, u64)> {
    let (open, cut_bytes) = OpenDatabase::new(dir, options)?;
    if open.is_compressed && has_partitioned_filters(&open.keyspace) {
        return Ok((open, cut_bytes));
    }
    // A node must start on a full disk, too.
    if let Err(error) = replace(&open.keyspace, &compressed()) {
        tracing::warn!(%error, "cannot store the new layout of the engine's files");
        return Ok((open, cut_bytes));
    }
    drop(open);
    Ok((OpenDatabase::new(dir, options)?.0, cut_bytes))
}

#[cfg(test)]
mod tests;
