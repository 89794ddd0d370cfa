//! Finds the sorted file that makes every compaction fail.

use bytes::Bytes;
use fjall::AbstractTree;

use super::OpenDatabase;
use super::faults::read_fault;
use crate::engine::Damage;
use crate::error::{Error, Result};

/// Reads the sorted files, newest first, and returns the first damage. Bypasses the block cache, as
/// a compaction does.
pub(super) fn find_damage(open: &OpenDatabase) -> Result<Option<Damage>> {
    let version = open.keyspace.tree.current_version();
    for table in version.iter_tables() {
        let mut near = Bytes::copy_from_slice(table.metadata.key_range.min());
        let mut read = || {
            for item in table.scan()? {
                near = Bytes::copy_from_slice(&item?.key.user_key);
            }
            Ok(())
        };
        match read().map_err(|e: fjall::LsmError| read_fault("compacting", e.into())) {
            Ok(()) => {}
            Err(Error::Corruption { message, .. }) => {
                let file = open.tables_dir().join(table.id().to_string());
                return Ok(Some(Damage { file, near, message }));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}
