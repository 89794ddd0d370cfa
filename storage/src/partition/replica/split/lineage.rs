//! The replicated record of a partition's splits: those of its ancestors, its own, and the cancelled
//! ones. A partition that no split has touched has no such record.
//!
//! ```text
//! format 1 · highest cancelled group 8 · splits to the end, each: length 4 · split · crc32 of the key and all before
//! ```

use bytes::{BufMut, Bytes};

use super::{ANCESTORS_MAX, Split};
use crate::engine::Reader;
use crate::error::Result;
use crate::key::EngineKey;
use crate::machine::GroupId;
use crate::partition::cursor::{self, Cursor};
use crate::partition::transactions::records::Record;

/// The splits that concern a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The splits of its ancestors, oldest first, and then its own, if it has split.
    pub splits: Vec<Split>,
    /// The partition refuses to split into this group or a lower one (R66).
    pub cancelled: GroupId,
}

impl Lineage {
    /// The engine key of a group's lineage.
    #[must_use]
    pub fn key(group: GroupId) -> Bytes {
        EngineKey::Lineage { group }.encode()
    }

    /// Reads the lineage of a group.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn of(reader: &dyn Reader, group: GroupId) -> Result<Self> {
        Self::read(reader, &Self::key(group)).map(Option::unwrap_or_default)
    }

    /// The split that has ended this group.
    #[must_use]
    pub fn end_of(&self, group: GroupId) -> Option<&Split> {
        self.splits.iter().find(|split| split.order.parent == group)
    }

    /// The split that has created this group.
    #[must_use]
    pub fn origin_of(&self, group: GroupId) -> Option<&Split> {
        self.splits.iter().find(|split| split.order.children.contains(&group))
    }
}

impl Record for Lineage {
    const NAME: &'static str = "lineage";

    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.cancelled.0);
        self.splits.iter().for_each(|split| cursor::put_long(out, &split.encode()));
    }

    fn parse(bytes: Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let (cancelled, mut splits) = (GroupId(cursor.u64()?), Vec::new());
        while !cursor.is_empty() && splits.len() < ANCESTORS_MAX {
            splits.push(Split::decode(&cursor.long()?)?);
        }
        cursor.is_empty().then_some(Self { splits, cancelled })
    }
}

/// For fuzzing. Decodes any bytes with a correct checksum, and checks that the result encodes to the
/// same bytes.
///
/// # Panics
/// If the decoded value encodes to different bytes.
pub fn fuzz_decode(data: &[u8]) -> Option<Lineage> {
    let value = cursor::close(b"key", data.to_vec());
    let lineage = Lineage::open(b"key", &value).ok()?;
    assert_eq!(lineage.seal(b"key"), value, "{lineage:?}");
    Some(lineage)
}
