//! Turns the errors and panics of the library into refusals.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;
use std::{error, fmt};

use parquet::errors::ParquetError;

use super::damaged;
use crate::parquet::writer::describe;

thread_local! {
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// The error for pages that may be valid, but exceed a limit.
#[derive(Debug)]
struct Oversized {
    what: &'static str,
    bytes_max: usize,
}

impl fmt::Display for Oversized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, mib) = (self.what, self.bytes_max >> 20);
        write!(f, "{what} needs more than {mib} MiB. Write the file with smaller row groups")
    }
}

impl error::Error for Oversized {}

pub(super) fn oversized(what: &'static str, bytes_max: usize) -> ParquetError {
    ParquetError::External(Box::new(Oversized { what, bytes_max }))
}

/// Runs a call of the library. After an error, the caller must not use the call's state again.
pub(super) fn guarded<T>(call: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, String> {
    // The usual hook would print a caught panic as a crash. It still gets all other panics.
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !IS_GUARDED.get() {
                usual(panic);
            }
        }));
    });
    IS_GUARDED.set(true);
    let result = panic::catch_unwind(AssertUnwindSafe(call));
    IS_GUARDED.set(false);
    match result {
        Ok(Err(ParquetError::External(why))) if why.is::<Oversized>() => Err(why.to_string()),
        Ok(result) => result.map_err(|error| damaged(describe(error))),
        Err(_) => Err(damaged("its data cannot be decoded")),
    }
}
