//! The form in which nodes store and send the definition of a vector index: a [`GlobalIndex`].
//!
//! Further sort attributes without a first one are invalid in every request, and belong to no key.
//! A vector index has its definition there. So it passes through all records and messages of global
//! indexes, and the key schema of its entries brings it to each of their replicas.
//!
//! | field | content |
//! |---|---|
//! | partition key | the `HASH` attribute, or else the table's whole key |
//! | `sort` | `None` |
//! | `more.sort` | a header such as `COSINE 384 hash` or `COSINE 384 key`, the vector attribute, the filter attributes |

use super::{DistanceFunction, VectorIndex};
use crate::limits::{VECTOR_DIMENSIONS_MAX, VECTOR_FILTERS_MAX};
use crate::schema::{GlobalIndex, KeyAttribute, KeySchema, KeyType, MoreKeys};

/// The maximum length of `more.sort` in the stored form.
pub const DEFINITION_PARTS_MAX: usize = 2 + VECTOR_FILTERS_MAX;

/// The header's last word, which says how the entries are partitioned.
const BY_HASH: &str = "hash";
const BY_KEY: &str = "key";

impl VectorIndex {
    /// Returns the stored form for a table with this key.
    #[doc(hidden)]
    #[must_use]
    pub fn to_global(&self, table: &KeySchema) -> GlobalIndex {
        let (partition, second, partitioning) = match &self.hash {
            Some(hash) => (hash, None, BY_HASH),
            None => (&table.partition, table.sort.clone(), BY_KEY),
        };
        let header = format!("{} {} {partitioning}", self.distance.name(), self.dimensions);
        let parts = [header, self.attribute.clone()].into_iter();
        let parts = parts.map(|name| KeyAttribute { name, key_type: KeyType::B });
        GlobalIndex {
            name: self.name.clone(),
            partition: partition.clone(),
            sort: None,
            more: MoreKeys {
                partition: second.into_iter().collect(),
                sort: parts.chain(self.filters.iter().cloned()).collect(),
            },
            projection: self.projection.clone(),
        }
    }

    /// Reads the definition from the key schema of an index's entries. It has an empty name, and
    /// projects all that an entry contains.
    #[doc(hidden)]
    #[must_use]
    pub fn of_entries(schema: &KeySchema) -> Option<Self> {
        schema.is_vector().then(|| Self::parse(&schema.partition, &schema.more.sort))?
    }

    fn parse(partition: &KeyAttribute, parts: &[KeyAttribute]) -> Option<Self> {
        let [header, vector, filters @ ..] = parts else { return None };
        let mut words = header.name.splitn(3, ' ');
        let distance = DistanceFunction::from_name(words.next()?)?;
        let dimensions: u32 = words.next()?.parse().ok()?;
        let hash = match words.next()? {
            BY_HASH => Some(partition.clone()),
            BY_KEY => None,
            _ => return None,
        };
        (1..=VECTOR_DIMENSIONS_MAX).contains(&dimensions).then(|| Self {
            hash,
            filters: filters.to_vec(),
            ..Self::new("", vector.name.as_str(), dimensions, distance)
        })
    }
}

impl GlobalIndex {
    /// Whether this is the stored form of a vector index.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_vector(&self) -> bool {
        self.sort.is_none() && !self.more.sort.is_empty()
    }

    /// Returns the vector index whose stored form this is.
    #[doc(hidden)]
    #[must_use]
    pub fn to_vector(&self) -> Option<VectorIndex> {
        if !self.is_vector() {
            return None;
        }
        let index = VectorIndex::parse(&self.partition, &self.more.sort)?;
        Some(VectorIndex { name: self.name.clone(), projection: self.projection.clone(), ..index })
    }
}

impl KeySchema {
    /// Whether this is the schema of a vector index's entries.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_vector(&self) -> bool {
        self.sort.is_none() && !self.more.sort.is_empty()
    }
}
