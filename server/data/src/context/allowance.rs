//! How much of a batch fits into the provisioned throughput of its tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use stator_model::api::ReturnConsumedCapacity;
use stator_model::sync::Mutex;

use super::CallContext;

/// How many more items a batch may use, by table. Other tables have no limit.
#[derive(Debug, Default)]
pub(super) struct Allowance(Mutex<BTreeMap<String, usize>>);

impl CallContext {
    /// Makes the request count against the provisioned throughput of its tables.
    #[inline]
    pub fn charged(self) -> Self {
        Self { allowance: Some(Arc::default()), ..self }.with_capacity(ReturnConsumedCapacity::None)
    }

    #[inline]
    pub const fn is_charged(&self) -> bool {
        self.allowance.is_some()
    }

    /// Limits the items that the batch may use in a table.
    pub fn allow_items(&self, table_name: &str, items: usize) {
        if let Some(allowance) = &self.allowance {
            let mut tables = allowance.0.lock();
            tables.insert(table_name.to_owned(), items);
        }
    }

    /// Returns how many of the `wanted` items the batch may use, and counts them as used. A retry
    /// gets all, and its table pays for them afterwards.
    pub fn take_items(&self, table_name: &str, wanted: usize) -> usize {
        let Some(allowance) = &self.allowance else { return wanted };
        let mut tables = allowance.0.lock();
        let Some(left) = tables.get_mut(table_name) else { return wanted };
        let taken = if self.is_clients_retry() { wanted } else { wanted.min(*left) };
        *left = left.saturating_sub(taken);
        taken
    }
}
