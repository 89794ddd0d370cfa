//! Names everything undocumented in `fjall` and `lsm-tree` that this engine depends on.
//!
//! Any release of these crates may change it, so `Cargo.toml` pins both (R15). Check these lists
//! before you raise their versions. No batch bypasses fjall's own commit, journal or flush.
//!
//! | hidden item | used for |
//! |---|---|
//! | `Keyspace::tree`, `AbstractTree`, `LsmError` | the sizes of memtables and levels, merges, dropping ranges |
//! | `AbstractTree::current_version`, `Table::{metadata, scan}` | lists of files, the search for damage |
//! | `AbstractTree::get_version_history_lock` | dropping old versions of the tree |
//! | `Memtable::{id, get, items}`, `Table::{get, range}`, the hash of filters, `Tree::create_internal_range` | `view.rs`, `scan.rs` |
//! | `Table::{regions, cache, pinned_filter_block}` | `filters.rs` |
//! | `Keyspace::rotate_memtable` | memtables of the configured size |
//! | `Database::{write_buffer_size, active_compactions}` | memory, disk space for merges, and whether a commit would wait |
//! | `Keyspace::{config, id}`, the fields of `KeyspaceCreateOptions` | `stored_options.rs` |
//! | `Database::supervisor`, `Tree::table_id_counter`, `Config::descriptor_table` | the functions below |
//! | `lsm_tree::compaction`, `InternalValue` | `compaction_pace.rs`, counting tombstones |
//!
//! A change of the following behaviour would still compile:
//!
//! | assumption | checked by |
//! |---|---|
//! | the format and the names of journals | `tests.rs` |
//! | the directory and the names of sorted files | `sorted_files_are_in_the_expected_directory` |
//! | the directory, keys and values of the meta tree, which an open database does not write | `every_option_of_the_layout_can_be_replaced` |
//! | memtables have consecutive ids, and are flushed in their order | `a_view_has_the_memtables_that_are_being_flushed` |
//! | a merged file stays until its last `Table` is dropped | `a_long_read_keeps_only_its_own_memtables_and_files` |
//! | how `Leveled` chooses a level | `each_strategy_merges_only_its_own_levels` |
//! | the number of the cache's shards | `gets_skip_a_whole_filter_that_exceeds_a_shard` |
//! | the meta tree is not compressed | `only_the_sorted_files_of_a_switched_engine_are_compressed` |
//! | the oldest snapshot is recomputed after 10,000 closed ones | `old_versions_are_not_written_to_the_disk` |
//! | recovery skips the batches that sorted files contain: see [`ANCHOR`] | `v0_1_2_killed_in_a_gap_of_the_journal` |

use std::fs::File;

use fjall::{AbstractTree, Database, Keyspace, SeqNo};
use lsm_tree::{AnyTree, SequenceNumberCounter, Table};

/// A key that version 0.1.2 wrote before it let batches skip the journal. Scans hide it.
///
/// It must never be deleted. Its sequence number keeps fjall from replaying the older batches of
/// such a journal, which would hide newer values.
pub(super) const ANCHOR: &[u8] = b"\x01stator: gap in the journal";

/// The sequence number below which a merge may drop replaced values.
pub(super) fn oldest_snapshot(db: &Database) -> SeqNo {
    db.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
}

/// The counter with the id of the next sorted file.
pub(super) fn file_ids(keyspace: &Keyspace) -> SequenceNumberCounter {
    match &keyspace.tree {
        AnyTree::Standard(tree) => tree.table_id_counter.clone(),
        AnyTree::Blob(tree) => tree.index.table_id_counter.clone(),
    }
}

/// Adds a sorted file to fjall's cache of open files, which holds some hundreds. Otherwise its first
/// read opens it by its path, and fails if the directory was deleted.
pub(super) fn keep_open(keyspace: &Keyspace, table: &Table) {
    let tree = &keyspace.tree;
    // The first read reports a file that cannot be opened.
    if let (Some(cache), Ok(file)) =
        (&tree.tree_config().descriptor_table, File::open(&*table.path))
    {
        cache.insert_for_table((tree.id(), table.id()).into(), file.into());
    }
}

/// A sequence number above those of all committed batches. No later batch gets a lower one.
pub(super) fn visible_seqno(db: &Database) -> SeqNo {
    db.supervisor.snapshot_tracker.get()
}
