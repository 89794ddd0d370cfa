//! The state of a replica besides its items, and its start and deletion.

pub mod archive;
#[doc(hidden)]
pub mod division;
pub mod generation;
#[doc(hidden)]
pub mod handover;
pub mod lifecycle;
#[doc(hidden)]
pub mod lineage;
pub mod record;
pub mod settings;
pub mod spec;
#[doc(hidden)]
pub mod split;
#[doc(hidden)]
pub mod trigger;
