//! The tags of tables.

use stator_model::api::Tags;

use super::operations;

operations! {
    /// Adds tags to a table, or replaces their values.
    fn tag_resource() -> TagResourceBuilder of TagResource {
        /// The table's name.
        table_name: impl Into<String> => String,
        /// The values of the tags, by key. A table can have 50.
        tags: Tags,
    }
    /// Removes tags from a table.
    fn untag_resource() -> UntagResourceBuilder of UntagResource {
        /// The table's name.
        table_name: impl Into<String> => String,
        /// The keys of the tags.
        tag_keys: Vec<String>,
    }
    /// Lists the tags of a table.
    fn list_tags_of_resource() -> ListTagsOfResourceBuilder of ListTagsOfResource {
        /// The table's name.
        table_name: impl Into<String> => String,
    }
}
