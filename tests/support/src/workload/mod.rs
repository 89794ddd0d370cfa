//! Real clients that load a cluster under faults, and the check of their histories. The chaos tests
//! and the simulation of whole nodes use them.

#![allow(missing_docs, reason = "only tests use these names")]

pub mod call_log;
pub mod callers;
pub mod record;
