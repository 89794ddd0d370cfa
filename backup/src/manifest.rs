//! The documents that name other objects.

use serde::{Deserialize, Serialize};

use crate::{Object, Result, Store, document};

/// The objects that contain a table at one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Manifest {
    /// The moment contains all changes up to the end of this millisecond.
    pub moment_ms: u64,
    /// What the manifest is for, with the table's definition. Only the node reads it.
    pub about: serde_json::Value,
    /// The partitions, ordered by their hashes.
    pub parts: Vec<Part>,
}

/// The objects that contain a partition at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The folder that contains the objects.
    pub folder: String,
    /// The name of the [`Base`].
    pub base: String,
    /// The runs of changes since the base began, in the order of the log.
    pub changes: Vec<Object>,
}

/// A copy of all items of a partition. Its items are from different moments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// The runs of items, ordered by their keys.
    pub chunks: Vec<Chunk>,
}

/// A run of a [`Base`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    pub object: Object,
    pub items: u64,
    /// The hash of its last item, in hexadecimal.
    pub last_hash: String,
}

impl Part {
    /// Reads the list of the base's runs.
    ///
    /// # Errors
    /// The store fails, or the list is missing or damaged.
    pub async fn base(&self, store: &dyn Store) -> Result<Base> {
        document::get(store, &format!("{}/{}", self.folder, self.base)).await
    }

    /// All runs of the base and of the changes.
    ///
    /// # Errors
    /// As for [`Part::base`].
    pub async fn runs(&self, store: &dyn Store) -> Result<Vec<Object>> {
        let chunks = self.base(store).await?.chunks.into_iter().map(|chunk| chunk.object);
        Ok(chunks.chain(self.changes.iter().cloned()).collect())
    }
}

impl Chunk {
    /// The hash at the start of a record's key, in the form of `last_hash`.
    #[must_use]
    pub fn hash_of(key: &[u8]) -> String {
        format!("{:016x}", key.first_chunk().map_or(0, |hash| u64::from_be_bytes(*hash)))
    }
}
