//! The only code of this crate that reads a clock, to pace work on the disk. No stored or returned
//! data depends on it.

use std::time::Instant;

#[expect(
    clippy::disallowed_methods,
    reason = "only paces disk work; deterministic code gets the time as an argument"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}
