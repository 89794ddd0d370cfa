//! The records of transactions in the engine. They name tables and hashes, never groups (R47).
//!
//! ```text
//! lock     format 1 · home: place · term 8 · serial 8 · begun 8 · commit time of the prepare 8
//!          · [4 · length 4 · token · fingerprint 16] · intent 1 (1 check, 2 put, 3 delete) · [item] · crc32
//! commit   format 1 · commit time 8 · places to the end · crc32
//! token    format 1 · fingerprint 16 · wall clock 8 · [read units 1 for each action] · crc32
//! summary  format 1 · commit time 8 · closed 1 · [token bound 8, unless it is unknown and last]
//!          · [losses 8 · end of the gap in the calls 8] · crc32
//! place    table id 4 · hash 8 · length 2 · table name
//! ```

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use stator_model::EncodedItem;
use stator_model::limits::TABLE_NAME_BYTES_MAX;

use super::steps::Token;
use crate::engine::{Direction, KeyRange, Reader};
use crate::error::{Error, Result};
use crate::key::EngineKey;
use crate::machine::GroupId;
use crate::partition::calls::{CallGap, CallPage, CallRecord};
use crate::partition::cursor::{self, Cursor, KeyedRecord};

/// The format that is written, and the newest one that can be read.
pub const FORMAT: u8 = 1;

/// Precedes the token of a lock. No intent has this number.
const LOCK_TOKEN: u8 = 4;

/// Names the partition of a table that contains a hash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The table's id.
    pub table_id: u32,
    /// The name under which the catalog has the table.
    pub table_name: Arc<str>,
    /// The hash of a partition key.
    pub hash: u64,
}

/// One attempt to commit a transaction. No id is used twice for locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AttemptId {
    /// The table of the transaction's first item.
    pub table_id: u32,
    /// The hash of that item. Its partition is the *home* of the transaction.
    pub hash: u64,
    /// The term in which the home's leader began the attempt.
    pub term: u64,
    /// The number of the attempt at that leader.
    pub serial: u64,
}

/// The attempt that holds a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The attempt.
    pub attempt: AttemptId,
    /// The name of the home's table.
    pub table_name: Arc<str>,
    /// When the transaction's first attempt began, in milliseconds since the Unix epoch. In a
    /// conflict, the earlier transaction waits and the later one gives way.
    pub begun_ms: u64,
}

impl Owner {
    /// The partition that decides the attempt.
    #[must_use]
    pub fn home(&self) -> Place {
        let AttemptId { table_id, hash, .. } = self.attempt;
        Place { table_id, table_name: self.table_name.clone(), hash }
    }
}

/// What a commit does to a locked item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    /// The item stays as it is.
    Check,
    /// The item is replaced by this one, or deleted.
    Write(Option<EncodedItem>),
}

/// The lock of an item, which need not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// Who holds the lock.
    pub owner: Owner,
    /// The partition's commit time at the prepare. The transaction gets a later one (R46).
    pub prepared: u64,
    /// What a commit does to the item.
    pub intent: Intent,
    /// The token that a commit stores under the item's hash (R53).
    pub token: Option<Token>,
}

/// The home's record that an attempt has committed. It stays until all locks are gone (R48).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitRecord {
    /// The commit time of the transaction.
    pub time: u64,
    /// Where the attempt has locked items to write them, or to leave its token.
    pub places: Vec<Place>,
}

/// The record that the transaction with a token has committed (R53).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenRecord {
    /// The hash of the request.
    pub fingerprint: u128,
    /// When the transaction committed, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
}

/// A token's record with the read units that follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::partition) struct StoredToken {
    pub record: TokenRecord,
    /// The read units of each action's item, by partition, with the home's first. A replay reports
    /// them. Empty unless the transaction was metered.
    pub read_units: Bytes,
}

/// What a partition stores about all its transactions together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The highest commit time. It is a hybrid time, which stamps do not move (R46).
    pub commit_time: u64,
    /// All tokens of the partition have a wall time before this bound, in milliseconds. `u64::MAX`
    /// if it is unknown.
    pub tokens_until_ms: u64,
    /// Whether the table is being deleted, so that the partition commits nothing more (R54).
    pub is_closed: bool,
    /// Which calls the partition has forgotten too early (R94).
    pub call_gap: CallGap,
}

/// A value with a format and a checksum.
pub trait Record: Sized {
    /// The name of the record in errors.
    const NAME: &'static str;

    /// Appends the fields.
    fn put(&self, out: &mut Vec<u8>);

    /// Decodes the fields, which fill `bytes`.
    fn parse(bytes: Bytes) -> Option<Self>;

    /// The value to store under an engine key.
    fn seal(&self, key: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(96);
        out.put_u8(FORMAT);
        self.put(&mut out);
        cursor::close(key, out)
    }

    /// Decodes the value that is stored under an engine key.
    ///
    /// # Errors
    /// `Error::Corruption` if the value is invalid or belongs to another key; `Error::Version` if
    /// it is newer than this code.
    fn open(key: &[u8], value: &Bytes) -> Result<Self> {
        let place = KeyedRecord(Self::NAME, key);
        let mut cursor = cursor::open(key, value, FORMAT, place)?;
        let record = cursor.bytes(cursor.len()).and_then(Self::parse);
        record.ok_or_else(|| Error::corruption(place.to_string(), 0, "its fields are invalid"))
    }

    /// Reads the record under an engine key, if there is one.
    ///
    /// # Errors
    /// The errors of [`Record::open`], or a fault of the engine.
    fn read(reader: &dyn Reader, key: &[u8]) -> Result<Option<Self>> {
        reader.get(key)?.map(|value| Self::open(key, &value)).transpose()
    }

    /// Reads all records in a range, with their keys.
    ///
    /// # Errors
    /// As for [`Record::read`].
    fn read_all(reader: &dyn Reader, range: &KeyRange) -> Result<Vec<(Bytes, Self)>> {
        let mut records = Vec::new();
        reader.scan(range, Direction::Forward, &mut |key, value| {
            let record = Self::open(&key, &value)?;
            records.push((key, record));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(records)
    }
}

impl Place {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u32(self.table_id);
        out.put_u64(self.hash);
        cursor::put_text(out, &self.table_name);
    }

    fn take(cursor: &mut Cursor) -> Option<Self> {
        let (table_id, hash) = (cursor.u32()?, cursor.u64()?);
        Some(Self { table_id, hash, table_name: cursor.text(TABLE_NAME_BYTES_MAX)?.into() })
    }
}

impl AttemptId {
    /// The id of a commit that no other step precedes. It has no locks, so nobody asks about it, and
    /// it need not run.
    #[must_use]
    pub const fn one_step(table_id: u32, hash: u64) -> Self {
        Self { table_id, hash, term: 0, serial: 0 }
    }

    /// Whether this is an id of [`AttemptId::one_step`]. No replica leads in term 0.
    #[must_use]
    pub const fn is_one_step(self) -> bool {
        self.term == 0
    }

    /// The engine key of the attempt's commit record.
    #[must_use]
    pub fn key(self) -> Bytes {
        let Self { table_id, hash, term, serial } = self;
        EngineKey::Commit { table_id, hash, term, serial }.encode()
    }

    /// The attempt that a commit record's key names.
    #[must_use]
    pub fn of_key(key: &Bytes) -> Option<Self> {
        let EngineKey::Commit { table_id, hash, term, serial } = EngineKey::decode(key).ok()?
        else {
            return None;
        };
        Some(Self { table_id, hash, term, serial })
    }
}

impl Lock {
    /// The size of the item that the lock contains.
    #[must_use]
    pub fn image_bytes(&self) -> usize {
        match &self.intent {
            Intent::Write(Some(item)) => item.as_bytes().len(),
            Intent::Write(None) | Intent::Check => 0,
        }
    }
}

impl Record for Lock {
    const NAME: &'static str = "lock";

    fn put(&self, out: &mut Vec<u8>) {
        let Owner { attempt, begun_ms, .. } = self.owner;
        self.owner.home().put(out);
        for number in [attempt.term, attempt.serial, begun_ms, self.prepared] {
            out.put_u64(number);
        }
        if let Some(token) = &self.token {
            out.put_u8(LOCK_TOKEN);
            cursor::put_long(out, &token.text);
            out.put_u128(token.fingerprint);
        }
        match &self.intent {
            Intent::Check => out.put_u8(1),
            Intent::Write(Some(item)) => {
                out.put_u8(2);
                out.put_slice(item.as_bytes());
            }
            Intent::Write(None) => out.put_u8(3),
        }
    }

    fn parse(bytes: Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let Place { table_id, table_name, hash } = Place::take(&mut cursor)?;
        let attempt = AttemptId { table_id, hash, term: cursor.u64()?, serial: cursor.u64()? };
        let owner = Owner { attempt, table_name, begun_ms: cursor.u64()? };
        let prepared = cursor.u64()?;
        let (mut kind, mut token) = (cursor.u8()?, None);
        if kind == LOCK_TOKEN {
            let text = cursor.long()?;
            let fingerprint = cursor.bytes(size_of::<u128>())?.try_get_u128().ok()?;
            (kind, token) = (cursor.u8()?, Some(Token { text, fingerprint }));
        }
        let intent = match kind {
            1 => Intent::Check,
            2 => Intent::Write(Some(EncodedItem::from_bytes(cursor.bytes(cursor.len())?))),
            3 => Intent::Write(None),
            _ => return None,
        };
        cursor.is_empty().then_some(Self { owner, prepared, intent, token })
    }
}

impl Record for CommitRecord {
    const NAME: &'static str = "commit record";

    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.time);
        self.places.iter().for_each(|place| place.put(out));
    }

    fn parse(bytes: Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let (time, mut places) = (cursor.u64()?, Vec::new());
        while !cursor.is_empty() {
            places.push(Place::take(&mut cursor)?);
        }
        Some(Self { time, places })
    }
}

impl Record for TokenRecord {
    const NAME: &'static str = "token";

    fn put(&self, out: &mut Vec<u8>) {
        out.put_u128(self.fingerprint);
        out.put_u64(self.wall_ms);
    }

    fn parse(bytes: Bytes) -> Option<Self> {
        StoredToken::parse(bytes).map(|token| token.record)
    }
}

impl Record for StoredToken {
    const NAME: &'static str = TokenRecord::NAME;

    fn put(&self, out: &mut Vec<u8>) {
        self.record.put(out);
        out.put_slice(&self.read_units);
    }

    fn parse(mut bytes: Bytes) -> Option<Self> {
        let (fingerprint, wall_ms) = (bytes.try_get_u128().ok()?, bytes.try_get_u64().ok()?);
        Some(Self { record: TokenRecord { fingerprint, wall_ms }, read_units: bytes })
    }
}

impl Summary {
    /// The engine key of a group's summary.
    #[must_use]
    pub fn key(group: GroupId) -> Bytes {
        EngineKey::Transactions { group }.encode()
    }
}

impl Record for Summary {
    const NAME: &'static str = "summary of transactions";

    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.commit_time);
        out.put_u8(self.is_closed.into());
        let has_gap = self.call_gap != CallGap::default();
        if self.tokens_until_ms < u64::MAX || has_gap {
            out.put_u64(self.tokens_until_ms);
        }
        if has_gap {
            out.put_u64(self.call_gap.losses);
            out.put_u64(self.call_gap.until_ms);
        }
    }

    fn parse(bytes: Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let (commit_time, closed) = (cursor.u64()?, cursor.u8()?);
        let tokens_until_ms = match cursor.is_empty() {
            true => u64::MAX,
            false => cursor.u64().filter(|bound| *bound < u64::MAX || !cursor.is_empty())?,
        };
        let call_gap = match cursor.is_empty() {
            true => CallGap::default(),
            false => Some(CallGap { losses: cursor.u64()?, until_ms: cursor.u64()? })
                .filter(|gap| *gap != CallGap::default())?,
        };
        let summary = Self { commit_time, tokens_until_ms, is_closed: closed == 1, call_gap };
        (closed <= 1 && cursor.is_empty()).then_some(summary)
    }
}

/// For fuzzing. Decodes any bytes as each kind of record, once as they are and once with a correct
/// checksum, and checks that a result encodes to the same bytes. Returns how many kinds fit.
///
/// # Panics
/// If a decoded value encodes to different bytes.
#[must_use]
pub fn fuzz_decode(data: &[u8]) -> usize {
    fn fits<R: Record>(data: &[u8]) -> usize {
        let _ = R::open(b"key", &Bytes::copy_from_slice(data));
        let value = cursor::close(b"key", data.to_vec());
        let Ok(record) = R::open(b"key", &value) else { return 0 };
        assert_eq!(record.seal(b"key"), value, "{}", R::NAME);
        1
    }
    let page = CallPage::decode(Bytes::copy_from_slice(data));
    assert!(page.is_none_or(|page| page.encode() == data), "a page of calls");
    fits::<Lock>(data)
        + fits::<CommitRecord>(data)
        + fits::<StoredToken>(data)
        + fits::<Summary>(data)
        + fits::<CallRecord>(data)
}
