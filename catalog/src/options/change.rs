//! Validates the table options in CreateTable and UpdateTable requests.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Map;
use stator_model::Result;
use stator_model::api::Tags;

use super::capacity::{Capacity, CapacityChange, CapacityOwner};
use super::encryption::Encryption;
use super::{Class, NOT_ON_DEMAND, TableOptions, invalid};

/// The options that a request sets or changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OptionsChange {
    /// Whether the requested `BillingMode` is `PAY_PER_REQUEST`. `None` if the request has no
    /// billing mode.
    pub on_demand: Option<bool>,
    pub table: CapacityChange,
    pub indexes: BTreeMap<String, CapacityChange>,
    /// The indexes that the request creates.
    pub new_indexes: BTreeSet<String>,
    pub class: Option<String>,
    pub encryption: Option<Encryption>,
}

impl OptionsChange {
    /// Adds the capacity of an index that the request creates or updates. `asks_for_warm` is true
    /// even if its warm throughput is empty.
    ///
    /// # Errors
    /// `ValidationException` if the capacity is too high, or if an update has warm throughput that
    /// is empty or combined with another change.
    pub fn add_index(
        &mut self,
        name: &str,
        (change, asks_for_warm): (CapacityChange, bool),
        is_new: bool,
    ) -> Result<()> {
        change.check_bounds(CapacityOwner::Index(name))?;
        if !is_new && asks_for_warm && !change.has_warm() {
            return invalid(format_args!(
                "WarmThroughput must have at least one of ReadUnitsPerSecond or WriteUnitsPerSecond specified for index: {name}"
            ));
        }
        if !is_new && change.has_warm() && (change.has_others() || self.on_demand.is_some()) {
            return invalid(format_args!(
                "WarmThroughput must be the only operation in the request for index: {name}"
            ));
        }
        self.indexes.insert(name.to_owned(), change);
        if is_new {
            self.new_indexes.insert(name.to_owned());
        }
        Ok(())
    }

    /// Whether warm throughput is asked for, for the table or an index.
    pub fn has_warm(&self, index: Option<&str>) -> bool {
        let change = index.map_or(Some(&self.table), |name| self.indexes.get(name));
        change.is_some_and(CapacityChange::has_warm)
    }

    /// Returns `Some(true)` if the request creates the index, `Some(false)` if it updates its
    /// capacity, and `None` otherwise.
    pub fn is_new_index(&self, name: &str) -> Option<bool> {
        self.indexes.contains_key(name).then(|| self.new_indexes.contains(name))
    }

    /// Whether the table is `UPDATING` for a while after the change.
    pub fn takes_time(&self) -> bool {
        let has_units = self.table.provisioned.is_some() || self.on_demand.is_some();
        has_units || self.class.is_some() || self.changes_encryption() || !self.indexes.is_empty()
    }

    pub const fn changes_encryption(&self) -> bool {
        self.encryption.is_some()
    }

    /// Refuses a billing mode that contradicts the capacity in the same update.
    ///
    /// # Errors
    /// `ValidationException` if `ProvisionedThroughput` does not match the billing mode or is too
    /// high.
    pub fn check_update(&self) -> Result<()> {
        let problem = match (self.on_demand, self.table.provisioned) {
            (Some(true), Some(_)) => "cannot be specified when BillingMode is PAY_PER_REQUEST",
            (Some(false), None) => "must be specified when BillingMode is PROVISIONED",
            _ => return self.table.check_bounds(CapacityOwner::Table),
        };
        invalid(format_args!("ProvisionedThroughput {problem}"))
    }

    /// Refuses a billing mode that contradicts the capacity of a new table.
    ///
    /// # Errors
    /// `ValidationException` if `ProvisionedThroughput` does not match the billing mode or is too
    /// high.
    pub fn check_billing(&self) -> Result<()> {
        match (self.on_demand == Some(true), self.table.provisioned) {
            (true, Some(_)) => {
                invalid(format_args!("{NOT_ON_DEMAND} when BillingMode is PAY_PER_REQUEST"))
            }
            (false, None) => invalid(format_args!(
                "ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED"
            )),
            _ => self.table.check_bounds(CapacityOwner::Table),
        }
    }

    /// The options of a new table.
    ///
    /// # Errors
    /// `ValidationException` if the capacity of the table or an index is out of range or does not
    /// match the billing mode.
    pub fn create(&self, tags: Tags) -> Result<TableOptions> {
        self.check_billing()?;
        let on_demand = self.on_demand == Some(true);
        let provisioned = self.table.provisioned;
        let table =
            Capacity::default().with(&self.table, provisioned, (true, CapacityOwner::Table), 0)?;
        let indexes = self.indexes.iter().map(|(name, change)| {
            match (on_demand, change.provisioned) {
                (true, Some(_)) => invalid(format_args!(
                    "ProvisionedThroughput should not be specified for index: {name} when BillingMode is PAY_PER_REQUEST"
                )),
                (false, None) => {
                    invalid(format_args!("ProvisionedThroughput is not specified for index: {name}"))
                }
                (_, provisioned) => {
                    let owner = (true, CapacityOwner::Index(name));
                    let capacity = Capacity::default().with(change, provisioned, owner, 0)?;
                    Ok((name.clone(), capacity))
                }
            }
        });
        let indexes = indexes.collect::<Result<_>>()?;
        let class =
            self.class.clone().map(|name| Class { name, changed_ms: None, rest: Map::new() });
        let encryption_key = match &self.encryption {
            Some(encryption) => encryption.key_after(None)?,
            None => None,
        };
        Ok(TableOptions { table, indexes, class, encryption_key, tags, ..TableOptions::default() })
    }
}
