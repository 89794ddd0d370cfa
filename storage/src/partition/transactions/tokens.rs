//! Finds the tokens of a partition that have expired, and the read units for a replay.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::Token;
use super::records::{Record, StoredToken, TokenRecord};
use crate::engine::{Direction, KeyRange, Reader};
use crate::error::Result;
use crate::key::EngineKey;

/// Reads up to `count` tokens of a range. Returns the keys of those from before `before_ms`, and
/// the rest of the range, if there may be more.
///
/// # Errors
/// A fault of the engine, or a corrupt record.
pub fn expired(
    reader: &dyn Reader,
    range: KeyRange,
    before_ms: u64,
    count: usize,
) -> Result<(Vec<Bytes>, Option<KeyRange>)> {
    let (mut keys, mut read, mut next) = (Vec::new(), 0, None);
    reader.scan(&range, Direction::Forward, &mut |key, value| {
        if read == count {
            next = Some(key);
            return Ok(ControlFlow::Break(()));
        }
        read += 1;
        if TokenRecord::open(&key, &value)?.wall_ms < before_ms {
            keys.push(key);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok((keys, next.map(|start| KeyRange { start, ..range })))
}

/// Reads the units that the record of a replayed token has, for the home with this table and hash.
/// A replay is answered only after that record is applied (R4). Empty if it cannot be read.
#[doc(hidden)]
pub fn read_units(reader: &dyn Reader, table_id: u32, hash: u64, token: &Token) -> Bytes {
    let key = EngineKey::Token { table_id, hash, text: token.text.clone() }.encode();
    match StoredToken::read(reader, &key) {
        Ok(Some(stored)) if stored.record.fingerprint == token.fingerprint => stored.read_units,
        _ => Bytes::new(),
    }
}
