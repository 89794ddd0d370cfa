//! The layout of compressed sorted files.
//!
//! Each list has one entry for each level, and its last entry applies to all further levels. An
//! engine that compresses adopts changed values at its next start, for the files that it then writes.

/// A data block ends with the item that brings it to this size, before compression.
pub(super) const BLOCK_BYTES: u32 = 8 << 10;
/// One of this many keys of a data block is stored whole. A search decodes the items after it.
pub(super) const RESTART_INTERVALS: &[u8] = &[4];
/// The bytes for each item in a data block's hash index, which only gets use. Zero disables it.
pub(super) const HASH_RATIOS: &[f32] = &[0.0];

/// Whether an index is split into blocks. This saves memory during merges: see `fjall.rs`.
pub(super) const PARTITIONED_INDEXES: &[bool] = &[false, true];
/// Whether a filter is split into blocks.
pub(super) const PARTITIONED_FILTERS: &[bool] = &[false, false, false, true];
/// Whether an index in one part stays in memory, outside the cache and its limit.
pub(super) const PINNED_INDEXES: &[bool] = &[true, true, false];
/// Whether a filter in one part stays in memory, outside the cache and its limit.
pub(super) const PINNED_FILTERS: &[bool] = &[true, false];
