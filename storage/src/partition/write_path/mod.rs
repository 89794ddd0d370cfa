//! The path of a write from request to engine, and the data that writes maintain about items.

pub mod applier;
pub mod collection;
pub mod entry;
pub mod evaluator;
pub mod expiry;
pub mod known;
pub mod overlay;
#[doc(hidden)]
pub mod split_entry;
