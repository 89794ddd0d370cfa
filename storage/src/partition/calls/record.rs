//! The record of the calls whose writes an entry has.
//!
//! ```text
//! record  format 1 · wall clock 8 · writes to the end · crc32
//! write   call 4 · hash of the partition key 8 · hash of the key and the call 8 · length 2 · answer
//! answer  parts to the end, each a kind 1 and its fields. Most answers have none
//!         1 attributes: length 4 · item      2 hash of attributes 8      3 size of the collection 8
//!         4 half units of the table 8        5, 6 those of a local, a global index: length 2 · name · units 8
//! ```

use bytes::{BufMut, Bytes};
use stator_model::EncodedItem;
use stator_model::call::hash_in_call;
use stator_model::capacity::Usage;
use stator_model::key::{Key, hash64};
use stator_model::limits::KEPT_ANSWER_BYTES_MAX;

use crate::partition::cursor::{self, Cursor};
use crate::partition::transactions::records::Record;

const ATTRIBUTES: u8 = 1;
const HASH_OF_ATTRIBUTES: u8 = 2;
const COLLECTION: u8 = 3;
const TABLE_UNITS: u8 = 4;
const LOCAL_UNITS: u8 = 5;
const GLOBAL_UNITS: u8 = 6;

/// Identifies the write of one item by one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteId {
    /// A part of the call's id, which all its writes share.
    pub(in crate::partition) call: u32,
    /// The hash of the item's partition key.
    pub(in crate::partition) hash: u64,
    item: u64,
}

impl WriteId {
    /// The bytes of a write in a record, besides its answer.
    pub(in crate::partition) const BYTES: usize = 4 + 8 + 8 + 2;

    /// The write of the item with this key, by the call with this id.
    #[must_use]
    pub fn new(id: u128, key: &Key) -> Self {
        Self { call: (id >> 96) as u32, hash: key.hash(), item: hash_in_call(id, key.bytes()) }
    }

    /// The text under which the write's fence is stored as a token. No client's token has its first
    /// byte, which is not UTF-8.
    pub(in crate::partition) fn fence_text(self) -> Bytes {
        [&[0xff][..], &self.call.to_be_bytes(), &self.item.to_be_bytes()].concat().into()
    }
}

/// The attributes that a write has returned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum KeptAttributes {
    /// It has returned none.
    #[default]
    None,
    /// These attributes.
    Whole(EncodedItem),
    /// They were too large, and had this hash.
    Hashed(u64),
}

impl KeptAttributes {
    /// What a record keeps of these attributes.
    #[must_use]
    pub fn of(attributes: Option<&EncodedItem>) -> Self {
        match attributes {
            None => Self::None,
            Some(item) if item.as_bytes().len() <= KEPT_ANSWER_BYTES_MAX => {
                Self::Whole(item.clone())
            }
            Some(item) => Self::Hashed(hash64(item.as_bytes())),
        }
    }
}

/// The answer of an applied write, for its retries.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeptAnswer {
    /// The returned attributes.
    pub attributes: KeptAttributes,
    /// The reported size of the item's collection.
    pub collection_bytes: Option<u64>,
    /// The consumed capacity, if the write was metered.
    pub usage: Usage,
}

impl KeptAnswer {
    fn put(&self, out: &mut Vec<u8>) {
        let number = |out: &mut Vec<u8>, kind, number| {
            out.put_u8(kind);
            out.put_u64(number);
        };
        match &self.attributes {
            KeptAttributes::None => {}
            KeptAttributes::Whole(item) => {
                out.put_u8(ATTRIBUTES);
                cursor::put_long(out, item.as_bytes());
            }
            KeptAttributes::Hashed(hash) => number(out, HASH_OF_ATTRIBUTES, *hash),
        }
        if let Some(bytes) = self.collection_bytes {
            number(out, COLLECTION, bytes);
        }
        let Usage { table, local_indexes, global_indexes, .. } = &self.usage;
        if *table > 0 {
            number(out, TABLE_UNITS, *table);
        }
        for (kind, indexes) in [(LOCAL_UNITS, local_indexes), (GLOBAL_UNITS, global_indexes)] {
            for (name, units) in indexes {
                out.put_u8(kind);
                cursor::put_text(out, name);
                out.put_u64(*units);
            }
        }
    }

    fn parse(bytes: Bytes) -> Option<Self> {
        let (mut cursor, mut answer) = (Cursor::new(bytes), Self::default());
        while let Some(kind) = cursor.u8() {
            match kind {
                ATTRIBUTES => {
                    answer.attributes =
                        KeptAttributes::Whole(EncodedItem::from_bytes(cursor.long()?));
                }
                HASH_OF_ATTRIBUTES => answer.attributes = KeptAttributes::Hashed(cursor.u64()?),
                COLLECTION => answer.collection_bytes = Some(cursor.u64()?),
                TABLE_UNITS => answer.usage.table = cursor.u64()?,
                LOCAL_UNITS => {
                    answer.usage.local_indexes.insert(cursor.text(usize::MAX)?, cursor.u64()?);
                }
                GLOBAL_UNITS => {
                    answer.usage.global_indexes.insert(cursor.text(usize::MAX)?, cursor.u64()?);
                }
                _ => return None,
            }
        }
        Some(answer)
    }
}

/// The writes of one entry that have the id of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallRecord {
    /// When the entry was proposed, in milliseconds since the Unix epoch. `u64::MAX` if the nodes
    /// did not agree on the time.
    pub(in crate::partition) wall_ms: u64,
    /// What [`CallRecord::push`] has appended.
    pub(in crate::partition) writes: Bytes,
}

impl CallRecord {
    /// Appends a write to those of a record.
    pub(in crate::partition) fn push(writes: &mut Vec<u8>, id: WriteId, answer: &KeptAnswer) {
        let mut encoded = Vec::new();
        answer.put(&mut encoded);
        put_write(writes, id, &encoded);
    }

    /// The writes with their encoded answers.
    pub(in crate::partition) fn writes(&self) -> impl Iterator<Item = (WriteId, Bytes)> + use<> {
        let mut cursor = Cursor::new(self.writes.clone());
        std::iter::from_fn(move || take_write(&mut cursor))
    }

    /// The latest answer of a write, if the record has that write.
    pub(super) fn answer_of(&self, id: WriteId) -> Option<KeptAnswer> {
        KeptAnswer::parse(self.writes().filter(|(other, _)| *other == id).last()?.1)
    }

    /// The record with these writes. `None` if they are malformed.
    pub(super) fn checked(wall_ms: u64, writes: Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(writes.clone());
        while !cursor.is_empty() {
            KeptAnswer::parse(take_write(&mut cursor)?.1)?;
        }
        Some(Self { wall_ms, writes })
    }

    /// The record with only the writes from a hash on. `None` if it has no such write.
    pub(in crate::partition) fn upper_part(&self, first_hash: u64) -> Option<Self> {
        let mut writes = Vec::new();
        for (id, answer) in self.writes().filter(|(id, _)| id.hash >= first_hash) {
            put_write(&mut writes, id, &answer);
        }
        (!writes.is_empty()).then(|| Self { wall_ms: self.wall_ms, writes: writes.into() })
    }
}

pub(super) fn put_write(out: &mut Vec<u8>, WriteId { call, hash, item }: WriteId, answer: &[u8]) {
    out.put_u32(call);
    out.put_u64(hash);
    out.put_u64(item);
    out.put_u16(cursor::count(answer.len()));
    out.put_slice(answer);
}

fn take_write(cursor: &mut Cursor) -> Option<(WriteId, Bytes)> {
    let id = WriteId { call: cursor.u32()?, hash: cursor.u64()?, item: cursor.u64()? };
    let length = cursor.u16()?;
    Some((id, cursor.bytes(length.into())?))
}

impl Record for CallRecord {
    const NAME: &'static str = "record of calls";

    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.wall_ms);
        out.put_slice(&self.writes);
    }

    fn parse(bytes: Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let record = Self::checked(cursor.u64()?, cursor.bytes(cursor.len())?)?;
        (!record.writes.is_empty()).then_some(record)
    }
}
