//! Parses and validates the table options in CreateTable and UpdateTable requests.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Map;
use stator_model::{Error, Result};

use super::{CLASSES, Class, NOT_ON_DEMAND, Options, invalid};
use crate::dynamodb::capacity::{Capacity, CapacityChange, CapacityOwner};
use crate::dynamodb::encryption::Encryption;
use crate::dynamodb::fields::Fields;
use crate::dynamodb::tags::Tags;

/// The options that a request sets or changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::dynamodb) struct OptionsChange {
    /// Whether the requested `BillingMode` is `PAY_PER_REQUEST`. `None` if the request has no
    /// billing mode.
    pub(super) on_demand: Option<bool>,
    pub(super) table: CapacityChange,
    pub(super) indexes: BTreeMap<String, CapacityChange>,
    /// The indexes that the request creates.
    pub(super) new_indexes: BTreeSet<String>,
    pub(super) class: Option<String>,
    pub(super) encryption: Option<Encryption>,
}

impl OptionsChange {
    /// Removes and parses the table-level options of a request. `add_index` handles the options of
    /// indexes.
    ///
    /// # Errors
    /// `ValidationException` if a value is invalid.
    pub(in crate::dynamodb) fn take(fields: &mut Fields<'_>) -> Result<Self> {
        let encryption = Encryption::take(fields)?;
        let class = fields.text("TableClass");
        let is_known = |class: &String| CLASSES.contains(&class.as_str());
        if class.as_ref().is_some_and(|class| !is_known(class)) {
            return Err(Error::validation(format!(
                "Invalid table-class parameter provided. Please try again with a valid table-class value: [{}].",
                CLASSES.join(", ")
            )));
        }
        let billing = fields.text("BillingMode");
        let on_demand = billing.map(|mode| mode == "PAY_PER_REQUEST");
        let table = CapacityChange::take(fields);
        Ok(Self { on_demand, table, class, encryption, ..Self::default() })
    }

    /// Takes the capacity of an index that the request creates or updates.
    ///
    /// # Errors
    /// `ValidationException` if the capacity is too high, or if an update has warm throughput that
    /// is empty or combined with another change.
    pub(in crate::dynamodb) fn add_index(
        &mut self,
        name: &str,
        fields: &mut Fields<'_>,
        is_new: bool,
    ) -> Result<()> {
        let asks_for_warm = fields.has("WarmThroughput");
        let change = CapacityChange::take(fields);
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
    pub(in crate::dynamodb) fn has_warm(&self, index: Option<&str>) -> bool {
        let change = index.map_or(Some(&self.table), |name| self.indexes.get(name));
        change.is_some_and(CapacityChange::has_warm)
    }

    /// Returns `Some(true)` if the request creates the index, `Some(false)` if it updates its
    /// capacity, and `None` otherwise.
    pub(in crate::dynamodb) fn is_new_index(&self, name: &str) -> Option<bool> {
        self.indexes.contains_key(name).then(|| self.new_indexes.contains(name))
    }

    /// Whether the table is `UPDATING` for a while after the change.
    pub(in crate::dynamodb) fn takes_time(&self) -> bool {
        let has_units = self.table.provisioned.is_some() || self.on_demand.is_some();
        has_units || self.class.is_some() || self.changes_encryption() || !self.indexes.is_empty()
    }

    pub(in crate::dynamodb) const fn changes_encryption(&self) -> bool {
        self.encryption.is_some()
    }

    /// Refuses a billing mode that contradicts the capacity in the same update.
    ///
    /// # Errors
    /// `ValidationException` if `ProvisionedThroughput` does not match the billing mode or is too
    /// high.
    pub(in crate::dynamodb) fn check_update(&self) -> Result<()> {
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
    pub(in crate::dynamodb) fn check_billing(&self) -> Result<()> {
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
    pub(in crate::dynamodb) fn create(&self, tags: Tags) -> Result<Options> {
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
        Ok(Options { table, indexes, class, encryption_key, tags, ..Options::default() })
    }
}
