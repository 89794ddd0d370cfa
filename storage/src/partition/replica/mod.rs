//! The state of a replica besides its items, and its start and deletion.

pub mod archive;
pub mod generation;
pub mod lifecycle;
pub mod record;
pub mod settings;
pub mod spec;
#[doc(hidden)]
pub mod split;
#[doc(hidden)]
pub mod trigger;
