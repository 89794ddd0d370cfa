//! Converts errors of fjall and its trees to storage errors.
//!
//! If a reader finds damaged bytes, its replica stops, and other replicas serve. All other errors
//! may be temporary, or disappear when the engine is opened again. A writer may get an error
//! because compaction has found damage in any file, which says nothing about the replica that it
//! writes. So for writers, all errors are errors of the engine.

use std::io;

use fjall::LsmError;

use crate::error::Error;

/// Converts the error of a call that opens, writes or flushes.
pub(super) fn fault(what: &str, error: fjall::Error) -> Error {
    let context = format!("fjall: {what}");
    match error {
        fjall::Error::Io(e) | fjall::Error::Storage(LsmError::Io(e)) => Error::io(context, &e),
        fjall::Error::Locked => in_use(&context),
        other => Error::Engine(format!("{context}: {other:?}")),
    }
}

/// Returns the error for a database directory that is locked because it is already open.
pub(super) fn in_use(context: &str) -> Error {
    Error::Io {
        context: context.to_owned(),
        kind: io::ErrorKind::ResourceBusy,
        message: "the directory is in use by another process, or by another database in this one"
            .into(),
    }
}

/// Converts the error of a call that reads.
pub(super) fn read_fault(what: &str, error: fjall::Error) -> Error {
    const PLACE: &str = "a sorted file of fjall";
    match error {
        fjall::Error::Io(e) | fjall::Error::Storage(LsmError::Io(e)) => {
            Error::unreadable(PLACE, &format!("fjall: {what}"), &e)
        }
        // All other errors of a tree mean that it cannot decode what it has read.
        fjall::Error::Storage(damage) => Error::corruption(PLACE, 0, format!("{what}: {damage:?}")),
        damage @ (fjall::Error::Decompress(_)
        | fjall::Error::InvalidTag(_)
        | fjall::Error::InvalidTrailer) => {
            Error::corruption(PLACE, 0, format!("{what}: {damage:?}"))
        }
        other => fault(what, other),
    }
}
