//! Converts errors of sled to storage errors.

use crate::error::Error;
use crate::key::hex;

/// Returns a corruption error for the value of `key`.
pub(super) fn corruption(key: &[u8], what: &str) -> Error {
    Error::corruption(format!("sled: key {}", hex(key)), 0, what)
}

/// Converts the error of a call that opens, writes or flushes.
pub(super) fn fault(what: &str, error: sled::Error) -> Error {
    let context = format!("sled: {what}");
    match error {
        sled::Error::Io(e) => Error::io(context, &e),
        other => Error::Engine(format!("{context}: {other}")),
    }
}

/// Converts the error of a call that reads. Lost or changed bytes are damage, and not a temporary
/// fault.
pub(super) fn read_fault(what: &str, error: sled::Error) -> Error {
    const PLACE: &str = "a file of sled";
    match error {
        sled::Error::Io(e) => Error::unreadable(PLACE, &format!("sled: {what}"), &e),
        damage @ sled::Error::Corruption { .. } => {
            Error::corruption(PLACE, 0, format!("{what}: {damage}"))
        }
        other => fault(what, other),
    }
}
