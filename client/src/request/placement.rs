//! Where the replicas and the leaders of a table are.

use super::operations;

operations! {
    /// Changes the placement of a table and its indexes. Replicas and leaders move in the
    /// background.
    fn update_placement() -> UpdatePlacementBuilder of UpdatePlacement {
        /// The table's name.
        table_name: impl Into<String> => String,
        /// Keeps the replicas on nodes with this label. An empty text removes the setting.
        label: impl Into<String> => String,
        /// Prefers this zone for the leaders. An empty text removes the setting.
        leader_zone: impl Into<String> => String,
    }
    /// Describes the label and the leader zone of a table.
    fn describe_placement() -> DescribePlacementBuilder of DescribePlacement {
        /// The table's name.
        table_name: impl Into<String> => String,
    }
}
