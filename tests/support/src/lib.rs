//! Helpers for the tests and benchmarks of all crates.
//!
//! - [`process`]: runs the program, as a node or as a command.
//! - [`relay`]: a connection between nodes that can be blocked.
//! - [`secure`]: certificates, and signed requests.
//! - [`small_disk`]: a file system that a test can fill.
//! - [`keys`]: a key for each partition of a table.
//! - `workload`: clients whose answers are checked. It is a feature, so that the tests of lower
//!   crates need not build the client and the simulator.

pub mod keys;
pub mod process;
pub mod relay;
pub mod secure;
pub mod small_disk;
#[cfg(feature = "workload")]
pub mod workload;
