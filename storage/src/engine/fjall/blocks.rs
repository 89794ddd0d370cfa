//! Finds a key in a merged file through its index alone.
//!
//! `Table::get` always asks the file's filter first, and `Table::range` does more work than a get
//! needs. All blocks come from the cache, even the top of the index, so this holds no memory itself.

use fjall::{AbstractTree, Keyspace, SeqNo};
use lsm_tree::file_accessor::FileAccessor;
use lsm_tree::table::block::BlockType;
use lsm_tree::table::util::load_block;
use lsm_tree::table::{Block, BlockHandle, DataBlock, IndexBlock};
use lsm_tree::{InternalValue, Result, Table, TreeId};

/// Reads the blocks of a tree's files through its caches.
pub(super) struct BlockReader {
    tree_id: TreeId,
    open_files: FileAccessor,
}

impl BlockReader {
    /// `None` if the tree has no cache of open files.
    pub(super) fn of(keyspace: &Keyspace) -> Option<Self> {
        let open_files = keyspace.tree.tree_config().descriptor_table.clone()?;
        let open_files = FileAccessor::DescriptorTable(open_files);
        Some(Self { tree_id: keyspace.tree.id(), open_files })
    }

    /// Returns the newest version of a key below `seqno`, from the first block that can have it.
    /// The file's index must be partitioned.
    pub(super) fn get(
        &self,
        file: &Table,
        key: &[u8],
        seqno: SeqNo,
    ) -> Result<Option<InternalValue>> {
        let seqno = seqno.saturating_sub(file.global_seqno());
        // The top of the index names one of its parts, and that part names a block of items.
        let mut handle = file.regions.tli;
        for _ in 0..2 {
            let index = IndexBlock::new(self.load(file, handle, BlockType::Index)?);
            let mut entries = index.iter();
            if !entries.seek(key, seqno) {
                return Ok(None);
            }
            let Some(entry) = entries.next() else { return Ok(None) };
            handle = BlockHandle::new(entry.offset, entry.size);
        }
        let items = DataBlock::new(self.load(file, handle, BlockType::Data)?);
        Ok(items.point_read(key, seqno).map(|mut found| {
            found.key.seqno += file.global_seqno();
            found
        }))
    }

    fn load(&self, file: &Table, handle: BlockHandle, kind: BlockType) -> Result<Block> {
        let compression = match kind {
            BlockType::Data => file.metadata.data_block_compression,
            _ => file.metadata.index_block_compression,
        };
        let id = (self.tree_id, file.id()).into();
        load_block(id, &file.path, &self.open_files, &file.cache, &handle, kind, compression)
    }
}
