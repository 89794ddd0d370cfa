//! Tables and their streams, expiry, indexes and regions.

pub(crate) mod changes;
mod expiry;
mod indexes;
pub(crate) mod lifecycle;
pub(crate) mod regions;
