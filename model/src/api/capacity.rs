//! The capacity that requests consume, as answers report it.

use std::collections::BTreeMap;

/// Whether an answer reports the consumed capacity, and in which detail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ReturnConsumedCapacity {
    /// The answer does not report capacity.
    #[default]
    None,
    /// The answer reports one total for each table, including its indexes.
    Total,
    /// The answer reports the total, and the separate capacity of the table and of each index.
    Indexes,
}

impl ReturnConsumedCapacity {
    /// DynamoDB's name: `NONE`, `TOTAL` or `INDEXES`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Total => "TOTAL",
            Self::Indexes => "INDEXES",
        }
    }

    /// Returns the variant with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::None, Self::Total, Self::Indexes].into_iter().find(|level| level.name() == name)
    }
}

/// The capacity that a request consumed in one table and its indexes, by DynamoDB's rules.
///
/// One unit is a strongly consistent read of 4 KB, two eventually consistent reads of 4 KB, or a
/// write of 1 KB. Stator does not limit or bill capacity.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ConsumedCapacity {
    /// The table's name, as in the request.
    pub table_name: String,
    /// The units of the table and its indexes together.
    pub capacity_units: f64,
    /// The units of the table alone. `None` if only the total was requested.
    pub table: Option<f64>,
    /// The units of each local index that was read or changed, by name. Empty if only the total was
    /// requested.
    pub local_secondary_indexes: BTreeMap<String, f64>,
    /// The units of each global index that was read or changed, by name. Empty if only the total
    /// was requested.
    pub global_secondary_indexes: BTreeMap<String, f64>,
    /// The bytes written to each vector index whose entries changed, by name. They are not part of
    /// the units. Empty if only the total was requested.
    pub vector_indexes: BTreeMap<String, f64>,
}

impl ConsumedCapacity {
    /// Creates a report with only the total units, without a breakdown by index.
    #[must_use]
    pub fn total(table_name: impl Into<String>, capacity_units: f64) -> Self {
        Self { table_name: table_name.into(), capacity_units, ..Self::default() }
    }
}
