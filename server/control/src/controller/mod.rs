//! The jobs that place replicas: `replicas` creates and removes them, and `moves` replaces and moves
//! them. Their plans are in [`stator_catalog`].

mod closing;
mod comparisons;
pub mod moves;
pub mod replicas;
