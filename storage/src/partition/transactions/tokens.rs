//! Finds the tokens of a partition that have expired.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::records::{Record, TokenRecord};
use crate::engine::{Direction, KeyRange, Reader};
use crate::error::Result;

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
