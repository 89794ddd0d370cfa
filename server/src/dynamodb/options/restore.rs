//! The options of a restored table.

use stator_model::Result;

use super::{Options, OptionsChange};
use crate::dynamodb::capacity::{Capacity, CapacityChange, CapacityOwner};
use crate::dynamodb::restores::invalid_request;

impl Options {
    /// The options of a copy of this table. Each global index comes with its new name, its old
    /// name, and the capacity that the request gives it.
    ///
    /// # Errors
    /// `ValidationException` if the capacities do not fit the billing mode.
    pub(in crate::dynamodb) fn restored(
        &self,
        change: &OptionsChange,
        indexes: &[(&str, &str, CapacityChange)],
    ) -> Result<Self> {
        let on_demand = change.on_demand.unwrap_or(self.is_on_demand());
        let problem = match (change.on_demand, change.table.provisioned) {
            (Some(true), Some(_)) => {
                "Cannot override ProvisionedThroughput if BillingMode is overridden to PAY_PER_REQUEST"
            }
            (Some(false), None) => {
                "Must override ProvisionedThroughput if BillingMode is overridden to PROVISIONED"
            }
            (None, Some(_)) if on_demand => {
                "Cannot override ProvisionedThroughput unless BillingMode is PROVISIONED"
            }
            _ => "",
        };
        if !problem.is_empty() {
            return Err(invalid_request(problem));
        }
        let capacity = |old: &Capacity, wanted: &CapacityChange, owner| {
            wanted.check_bounds(owner)?;
            let provisioned = wanted.provisioned.or(old.provisioned).filter(|_| !on_demand);
            if let (CapacityOwner::Index(name), None, false) = (owner, provisioned, on_demand) {
                return Err(invalid_request(format_args!(
                    "Must specify provisioned throughput for index {name}"
                )));
            }
            let mut new = Capacity::default();
            new.on_demand_max = old.on_demand_max.map(|limit| limit.filter(|_| on_demand));
            new.with(wanted, provisioned, (true, owner), 0)
        };
        let mut new = Self {
            table: capacity(&self.table, &change.table, CapacityOwner::Table)?,
            ..Self::default()
        };
        for (name, old_name, wanted) in indexes {
            let capacity = capacity(&self.index(old_name), wanted, CapacityOwner::Index(name))?;
            new.indexes.insert((*name).to_owned(), capacity);
        }
        new.encryption_key = match &change.encryption {
            Some(encryption) => encryption.key_after(None)?,
            None => self.encryption_key.clone(),
        };
        Ok(new)
    }
}
