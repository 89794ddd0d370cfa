//! Tables and their streams, expiry, indexes and regions.

pub(crate) mod changes;
mod expiry;
mod indexes;
pub(crate) mod lifecycle;
mod no_waiting;
pub(crate) mod regions;
mod vector_indexes;
