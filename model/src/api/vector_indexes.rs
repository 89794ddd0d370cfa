//! Operations that define vector indexes. DynamoDB has them as parameters of CreateTable,
//! UpdateTable and DescribeTable, whose Rust types cannot gain fields.

use super::{CreateTable, GlobalIndexUpdate};
use crate::limits::VECTOR_INDEXES_MAX;
use crate::schema::{IndexStatus, KeySchema};
use crate::vector::{VectorIndex, check_indexes};

/// Creates a table with vector indexes, which become active together with it, or with a placement.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CreateTableWithOptions {
    /// The table.
    pub table: Box<CreateTable>,
    /// Up to five vector indexes.
    pub vector_indexes: Vec<VectorIndex>,
    /// The number of copies of each partition: 1, 3 or 5. `None` follows the cluster's setting.
    pub copies: Option<u32>,
    /// Keeps the replicas on nodes with this label.
    pub label: Option<String>,
    /// Prefers this zone for the leaders.
    pub leader_zone: Option<String>,
}

impl CreateTableWithOptions {
    /// Creates a request.
    #[must_use]
    pub fn new(table: CreateTable, vector_indexes: Vec<VectorIndex>) -> Self {
        Self {
            table: Box::new(table),
            vector_indexes,
            copies: None,
            label: None,
            leader_zone: None,
        }
    }
}

impl CreateTable {
    /// Returns the table as a node creates it, with the stored forms of `vector_indexes` among its
    /// global indexes. The result is not a valid request.
    ///
    /// # Errors
    /// `ValidationException` if the table or an index is invalid.
    #[doc(hidden)]
    pub fn with_stored_indexes(&self, vector_indexes: &[VectorIndex]) -> crate::Result<Self> {
        self.validate()?;
        let (mut table, schema) = (self.clone(), &self.key_schema);
        // One index too many suffices for the refusal.
        let bounded = vector_indexes.iter().take(VECTOR_INDEXES_MAX + 1);
        table.global_indexes.extend(bounded.map(|index| index.to_global(schema)));
        check_indexes(schema, &Vec::from_iter(&table.global_indexes))?;
        Ok(table)
    }
}

/// Creates, deletes or rebuilds a vector index. A table changes one index at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdateVectorIndex {
    /// The table's name.
    pub table_name: String,
    /// The change.
    pub update: VectorIndexUpdate,
}

impl UpdateVectorIndex {
    /// Creates a request for a table.
    #[must_use]
    pub fn new(table_name: impl Into<String>, update: VectorIndexUpdate) -> Self {
        Self { table_name: table_name.into(), update }
    }
}

/// A change of a table's vector indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VectorIndexUpdate {
    /// Create this index. It can be searched once it contains all items.
    Create(VectorIndex),
    /// Delete the index with this name.
    Delete(String),
    /// Rebuild the index with this name, which cannot be searched meanwhile. DynamoDB has no such
    /// request.
    Rebuild(String),
}

impl VectorIndexUpdate {
    /// The name of the action, and that of the index.
    #[doc(hidden)]
    #[must_use]
    pub fn names(&self) -> (&'static str, &str) {
        match self {
            Self::Create(index) => ("Create", index.name.as_str()),
            Self::Delete(name) => ("Delete", name.as_str()),
            Self::Rebuild(name) => ("Rebuild", name.as_str()),
        }
    }

    /// The same change of the stored form, for a table with this key.
    #[doc(hidden)]
    #[must_use]
    pub fn to_global(&self, table: &KeySchema) -> GlobalIndexUpdate {
        match self {
            Self::Create(index) => GlobalIndexUpdate::Create(index.to_global(table)),
            Self::Delete(name) => GlobalIndexUpdate::Delete(name.clone()),
            Self::Rebuild(name) => GlobalIndexUpdate::Rebuild(name.clone()),
        }
    }
}

/// Describes the vector indexes of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribeVectorIndexes {
    /// The table's name.
    pub table_name: String,
}

impl DescribeVectorIndexes {
    /// Creates a request for a table.
    #[must_use]
    pub fn new(table_name: impl Into<String>) -> Self {
        Self { table_name: table_name.into() }
    }
}

/// The answer to [`DescribeVectorIndexes`] and [`UpdateVectorIndex`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VectorIndexesAnswer {
    /// All vector indexes of the table. Only [`DescribeVectorIndexes`] counts their entries.
    pub vector_indexes: Vec<VectorIndexDescription>,
    /// The active indexes that skip items or are not counted yet, global ones included. Only
    /// [`DescribeVectorIndexes`] lists them.
    pub skipped_items: Vec<SkippedItems>,
}

/// The items that a global or vector index lacks, because a key attribute, a filter attribute or
/// the vector is invalid. An item without the index's key or vector is not among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkippedItems {
    /// The index's name.
    pub index_name: String,
    /// Their number at the last scan of the table. `None` until the first scan has ended.
    pub count: Option<u64>,
    /// Why one of them is skipped.
    pub reason: String,
}

impl From<Vec<VectorIndexDescription>> for VectorIndexesAnswer {
    fn from(vector_indexes: Vec<VectorIndexDescription>) -> Self {
        Self { vector_indexes, skipped_items: Vec::new() }
    }
}

/// The description of a vector index.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VectorIndexDescription {
    /// The definition.
    pub index: VectorIndex,
    /// Whether the index is being created, is ready, or is being deleted.
    pub status: IndexStatus,
    /// The number of entries. While the index is created, this shows the progress.
    pub item_count: u64,
    /// The total size of the entries, in bytes.
    pub size_bytes: u64,
}

impl VectorIndexDescription {
    /// Describes an index without entries.
    #[must_use]
    pub const fn new(index: VectorIndex, status: IndexStatus) -> Self {
        Self { index, status, item_count: 0, size_bytes: 0 }
    }
}
