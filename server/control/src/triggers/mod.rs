//! The `operations` on triggers and on `kinesis` destinations, and the table of `failures`.
//!
//! An operation only changes the table's settings, as `plan` decides. The leaders of its partitions
//! deliver the changes. `receivers` checks the settings of all nodes, and `cleanup` is the job.

pub mod cleanup;
mod failures;
pub mod kinesis;
mod operations;
mod plan;
mod receivers;

use std::sync::Arc;

use crate::membership::Membership;
use crate::tables::TableOperations;

/// Creates, describes, changes and deletes triggers.
#[derive(Clone)]
pub struct TriggerOperations {
    tables: Arc<TableOperations>,
    outbound: Arc<stator_triggers::Outbound>,
}

impl TriggerOperations {
    pub fn new(tables: Arc<TableOperations>, membership: &Membership) -> Self {
        Self { tables, outbound: membership.outbound.clone() }
    }
}
