//! Where the replicas and the leaders of a table are.

use super::Tags;

/// Changes the placement of a table and its indexes. Replicas and leaders move in the background.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdatePlacement {
    /// The table's name.
    pub table_name: String,
    /// Keeps the replicas on nodes with this label. Unchanged if absent, and removed if empty.
    pub label: Option<String>,
    /// Prefers this zone for the leaders. Unchanged if absent, and removed if empty.
    pub leader_zone: Option<String>,
}

impl UpdatePlacement {
    /// The key of the tag that sets `label`.
    pub const LABEL_TAG: &str = "stator:label";
    /// The key of the tag that sets `leader_zone`.
    pub const LEADER_ZONE_TAG: &str = "stator:leader-zone";

    /// Creates a request for a table.
    #[must_use]
    pub fn new(table_name: impl Into<String>) -> Self {
        Self { table_name: table_name.into(), ..Self::default() }
    }

    /// The change that setting these tags causes.
    #[doc(hidden)]
    #[must_use]
    pub fn of_tags(table_name: &str, tags: &Tags) -> Self {
        Self::of_values(table_name, |key| tags.get(key).cloned())
    }

    /// The change that removing these tags causes.
    #[doc(hidden)]
    #[must_use]
    pub fn of_removed_tags(table_name: &str, keys: &[String]) -> Self {
        Self::of_values(table_name, |key| keys.iter().any(|it| it == key).then(String::new))
    }

    fn of_values(table_name: &str, value: impl Fn(&str) -> Option<String>) -> Self {
        let (label, leader_zone) = (value(Self::LABEL_TAG), value(Self::LEADER_ZONE_TAG));
        Self { table_name: table_name.to_owned(), label, leader_zone }
    }

    /// Whether it leaves everything unchanged.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.label.is_none() && self.leader_zone.is_none()
    }
}

/// Describes the placement of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribePlacement {
    /// The table's name.
    pub table_name: String,
}

impl DescribePlacement {
    /// Creates a request for a table.
    #[must_use]
    pub fn new(table_name: impl Into<String>) -> Self {
        Self { table_name: table_name.into() }
    }
}

/// The placement that a table should have. `DescribeCluster` lists the deviations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlacementDescription {
    /// The label of the nodes that may have its replicas.
    pub label: Option<String>,
    /// The preferred zone of its leaders.
    pub leader_zone: Option<String>,
}
