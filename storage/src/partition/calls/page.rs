//! Carries the recent calls of a truncated table to its successor (R96).
//!
//! ```text
//! page   end of the gap 8 · wall clock 8 · length 4 · the writes of a record · tokens to the end
//! token  hash 8 · length 4 · text · length 4 · the fields of its record
//! ```

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};

use bytes::{BufMut, Bytes};

use super::record::put_write;
use super::{CallRecord, Retention, key_of, range_of};
use crate::engine::{Direction, KeyRange, Reader};
use crate::error::Result;
use crate::key::EngineKey;
use crate::partition::cursor::{self, Cursor};
use crate::partition::spec::PartitionSpec;
use crate::partition::transactions::records::{Record as _, StoredToken};

/// The records of one such period are merged. Their time is the period's end, which further
/// truncations do not move.
const PERIOD_MS: u64 = 60_000;

/// About the most bytes of a token in an entry, besides its text and its read units.
const TOKEN_BYTES: usize = 80;

/// No token or fence is longer, and an engine accepts such a key.
const TEXT_BYTES_MAX: usize = 1024;

/// Some of the records, tokens and fences of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallPage {
    /// Calls before this wall time may be missing (R94).
    pub gap_until_ms: u64,
    /// The time of the writes.
    pub(in crate::partition) wall_ms: u64,
    /// As in a [`CallRecord`].
    pub(in crate::partition) writes: Vec<u8>,
    pub(in crate::partition) tokens: Vec<PagedToken>,
    token_bytes: usize,
}

/// A token or a fence, with the parts of its key that do not name its table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::partition) struct PagedToken {
    pub hash: u64,
    pub text: Bytes,
    pub stored: StoredToken,
}

impl CallPage {
    /// About the size of a full page. It fits into one entry, and a retry reads it quickly.
    pub const BYTES: usize = 128 << 10;

    /// A page that only says that calls before this wall time are missing.
    #[must_use]
    pub fn gap(until_ms: u64) -> Self {
        Self { gap_until_ms: until_ms, ..Self::default() }
    }

    /// Reads about `bytes_max` from the engine key `from` on, without what has expired. Also returns
    /// the key of the next page. The first page has the empty key, and tokens precede records.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn read(
        reader: &dyn Reader,
        spec: &PartitionSpec,
        (from, bytes_max): (&Bytes, usize),
        Retention { now_ms, from_ms, .. }: Retention,
    ) -> Result<(Self, Option<Bytes>)> {
        let (mut page, mut bytes) = (Self::default(), 0);
        let mut add = |key: &Bytes, value: &Bytes| -> Result<bool> {
            if bytes > 0 && bytes + value.len() > bytes_max {
                return Ok(false);
            }
            bytes += TOKEN_BYTES + value.len();
            if let EngineKey::Token { hash, text, .. } = EngineKey::decode(key)? {
                let stored = StoredToken::open(key, value)?;
                if stored.record.wall_ms >= from_ms {
                    page.push_token(PagedToken { hash, text, stored });
                }
                return Ok(true);
            }
            let record = CallRecord::open(key, value)?;
            let wall_ms = record.wall_ms.min(now_ms).next_multiple_of(PERIOD_MS);
            // Later writes would prolong the life of the others.
            if !page.writes.is_empty() && wall_ms > page.wall_ms {
                return Ok(false);
            }
            if record.wall_ms >= from_ms {
                page.wall_ms = page.wall_ms.max(wall_ms);
                page.writes.extend_from_slice(&record.writes);
            }
            Ok(true)
        };
        let records = range_of(spec, 0..u64::MAX);
        let (range, mut next) = match *from < key_of(0, 0, 0) {
            true => (spec.ranges().tokens, Some(records.start)),
            false => (records, None),
        };
        if range.end.as_ref().is_none_or(|end| from < end) {
            let range = KeyRange { start: range.start.max(from.clone()), ..range };
            reader.scan(&range, Direction::Forward, &mut |key, value| {
                if add(&key, &value)? {
                    return Ok(ControlFlow::Continue(()));
                }
                next = Some(key);
                Ok(ControlFlow::Break(()))
            })?;
        }
        Ok((page, next))
    }

    /// About the most bytes that the page adds to an entry.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.writes.len() + self.token_bytes
    }

    /// Divides the page of a partition with these `hashes` among others, and returns the parts by
    /// their index. `first_hashes` ascend from 0.
    #[must_use]
    pub fn divide(
        self,
        hashes: RangeInclusive<u64>,
        first_hashes: &[u64],
    ) -> BTreeMap<usize, Self> {
        let Self { gap_until_ms, wall_ms, writes, tokens, .. } = self;
        let index_of = |hash| first_hashes.partition_point(|it| *it <= hash).saturating_sub(1);
        let mut parts = BTreeMap::<_, Self>::new();
        if gap_until_ms > 0 {
            let all = index_of(*hashes.start())..=index_of(*hashes.end());
            parts.extend(all.map(|at| (at, Self::gap(gap_until_ms))));
        }
        for (id, answer) in (CallRecord { wall_ms, writes: writes.into() }).writes() {
            let part = parts.entry(index_of(id.hash)).or_default();
            part.wall_ms = wall_ms;
            put_write(&mut part.writes, id, &answer);
        }
        for token in tokens {
            parts.entry(index_of(token.hash)).or_default().push_token(token);
        }
        parts
    }

    /// The bytes that a node sends to another one.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let (mut out, mut fields) = (Vec::with_capacity(self.bytes()), Vec::new());
        out.put_u64(self.gap_until_ms);
        out.put_u64(self.wall_ms);
        cursor::put_long(&mut out, &self.writes);
        for PagedToken { hash, text, stored } in &self.tokens {
            fields.clear();
            stored.put(&mut fields);
            out.put_u64(*hash);
            cursor::put_long(&mut out, text);
            cursor::put_long(&mut out, &fields);
        }
        out.into()
    }

    /// Decodes the result of [`CallPage::encode`].
    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let gap = Self::gap(cursor.u64()?);
        let CallRecord { wall_ms, writes } = CallRecord::checked(cursor.u64()?, cursor.long()?)?;
        let mut page = Self { wall_ms, writes: writes.to_vec(), ..gap };
        while !cursor.is_empty() {
            let hash = cursor.u64()?;
            let text = cursor.long().filter(|text| text.len() <= TEXT_BYTES_MAX)?;
            page.push_token(PagedToken { hash, text, stored: StoredToken::parse(cursor.long()?)? });
        }
        Some(page)
    }

    fn push_token(&mut self, token: PagedToken) {
        self.token_bytes += TOKEN_BYTES + token.text.len() + token.stored.read_units.len();
        self.tokens.push(token);
    }
}
