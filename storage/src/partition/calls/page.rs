//! Carries the recent calls of a truncated table to its successor (R96).
//!
//! ```text
//! page   end of the gap 8 · wall clock 8 · length 4 · the writes of a record · tokens to the end
//! token  hash 8 · length 4 · text · length 4 · the fields of its record
//! ```

use std::ops::{ControlFlow, RangeInclusive};

use bytes::{BufMut, Bytes};

use super::{CallRecord, Retention, range_of};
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
    pub(in crate::partition) record: CallRecord,
    pub(in crate::partition) tokens: Vec<PagedToken>,
}

/// A token or a fence, with the parts of its key that do not name its table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::partition) struct PagedToken {
    pub hash: u64,
    pub text: Bytes,
    pub stored: StoredToken,
}

impl PagedToken {
    fn bytes(&self) -> usize {
        TOKEN_BYTES + self.text.len() + self.stored.read_units.len()
    }
}

impl CallPage {
    /// A page that only says that calls before this wall time are missing.
    #[must_use]
    pub fn gap(until_ms: u64) -> Self {
        Self { gap_until_ms: until_ms, ..Self::default() }
    }

    /// Reads about `bytes_max` from the engine key `from` on, without what has expired. Also returns
    /// the key of the next page.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn read(
        reader: &dyn Reader,
        spec: &PartitionSpec,
        (from, bytes_max): (&Bytes, usize),
        Retention { now_ms, from_ms, .. }: Retention,
    ) -> Result<(Self, Option<Bytes>)> {
        let (mut page, mut writes, mut bytes, mut next) = (Self::default(), Vec::new(), 0, None);
        let mut add = |key: &Bytes, value: &Bytes| -> Result<bool> {
            if bytes > 0 && bytes + value.len() > bytes_max {
                return Ok(false);
            }
            if let EngineKey::Token { hash, text, .. } = EngineKey::decode(key)? {
                let token = PagedToken { hash, text, stored: StoredToken::open(key, value)? };
                bytes += token.bytes();
                page.tokens.extend((token.stored.record.wall_ms >= from_ms).then_some(token));
                return Ok(true);
            }
            let record = CallRecord::open(key, value)?;
            let wall_ms = record.wall_ms.min(now_ms).next_multiple_of(PERIOD_MS);
            if !writes.is_empty() && wall_ms > page.record.wall_ms {
                return Ok(false);
            }
            bytes += record.writes.len();
            if record.wall_ms >= from_ms {
                page.record.wall_ms = page.record.wall_ms.max(wall_ms);
                writes.extend_from_slice(&record.writes);
            }
            Ok(true)
        };
        for range in [spec.ranges().tokens, range_of(spec, 0..u64::MAX)] {
            if next.is_some() || range.end.as_ref().is_some_and(|end| end <= from) {
                continue;
            }
            let range = KeyRange { start: range.start.max(from.clone()), ..range };
            reader.scan(&range, Direction::Forward, &mut |key, value| {
                if add(&key, &value)? {
                    return Ok(ControlFlow::Continue(()));
                }
                next = Some(key);
                Ok(ControlFlow::Break(()))
            })?;
        }
        page.record.writes = writes.into();
        Ok((page, next))
    }

    /// The time of the page's writes. A partition expires records in the order of their entries.
    #[must_use]
    pub const fn wall_ms(&self) -> u64 {
        self.record.wall_ms
    }

    /// About the most bytes that the page adds to an entry.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.record.writes.len() + self.tokens.iter().map(PagedToken::bytes).sum::<usize>()
    }

    /// The part for a partition with these hashes. `None` if nothing concerns it.
    #[must_use]
    pub fn part(&self, hashes: &RangeInclusive<u64>) -> Option<Self> {
        let part = Self {
            gap_until_ms: self.gap_until_ms,
            record: self.record.part(hashes).unwrap_or_default(),
            tokens: self.tokens.iter().filter(|it| hashes.contains(&it.hash)).cloned().collect(),
        };
        (part != Self::default()).then_some(part)
    }

    /// The bytes that a node sends to another one.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let (mut out, mut fields) = (Vec::with_capacity(self.bytes()), Vec::new());
        out.put_u64(self.gap_until_ms);
        out.put_u64(self.record.wall_ms);
        cursor::put_long(&mut out, &self.record.writes);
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
        let gap_until_ms = cursor.u64()?;
        let record = CallRecord::checked(cursor.u64()?, cursor.long()?)?;
        let mut tokens = Vec::new();
        while !cursor.is_empty() {
            let (hash, text) = (cursor.u64()?, cursor.long()?);
            let stored = StoredToken::parse(cursor.long()?)?;
            let is_valid = text.len() <= TEXT_BYTES_MAX;
            tokens.push(is_valid.then_some(PagedToken { hash, text, stored })?);
        }
        Some(Self { gap_until_ms, record, tokens })
    }
}
