//! The jobs that place replicas: `replicas` creates and removes them, and `moves` replaces and moves
//! them. Their plans are in [`stator_catalog`]. `records` keeps the catalog tidy.
//! `splits` divides partitions. `remnants` keeps the streams of deleted tables, and `calls` the
//! recent calls of truncated ones.

mod calls;
mod closing;
mod comparisons;
pub mod moves;
pub mod records;
pub mod remnants;
pub mod replicas;
pub mod splits;
