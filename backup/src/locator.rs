//! Where the partitions of a restore find their objects. A locator needs no write to any store.

use std::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{Error, History, Manifest, Part, Result, Store, document, names};

/// Identifies a store among the nodes that have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StoreId(u64);

impl StoreId {
    #[must_use]
    pub fn of(url: &str) -> Self {
        Self(xxh3_64(url.as_bytes()))
    }
}

/// A manifest, or a moment of an archive. The text of a manifest in the cluster's own store is only
/// its name. All others are JSON, and need format 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locator {
    /// `None` for the cluster's own store.
    pub store: Option<StoreId>,
    /// The name of the manifest, or the folder of the archive.
    pub name: String,
    /// The moment of an archive. Each partition then chooses its own objects. A new leader may
    /// choose others, which have the same items.
    pub moment_ms: Option<u64>,
}

impl Locator {
    /// Reads the result of `to_string`.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let manifest = |_| Self { store: None, name: text.to_owned(), moment_ms: None };
        serde_json::from_str(text).unwrap_or_else(manifest)
    }

    /// The objects of the partition with these hashes, and their moment.
    ///
    /// # Errors
    /// The store fails, or lacks that partition or moment.
    pub async fn part(&self, store: &dyn Store, first: u64, last: u64) -> Result<(Part, u64)> {
        if let Some(moment_ms) = self.moment_ms {
            let folder = names::partition(&self.name, first, last);
            return Ok((Part::at(store, &folder, moment_ms).await?, moment_ms));
        }
        let Manifest { moment_ms, parts, .. } = document::get(store, &self.name).await?;
        let own = names::partition("", first, last);
        let part = parts.into_iter().find(|part| part.folder.ends_with(&own));
        Ok((part.ok_or_else(|| Error::damaged(&self.name, "it lacks a partition"))?, moment_ms))
    }
}

impl fmt::Display for Locator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self { store: None, name, moment_ms: None } => f.write_str(name),
            _ => f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?),
        }
    }
}

impl Part {
    /// Chooses the objects for a moment in the folder of a partition.
    ///
    /// # Errors
    /// As for [`History::read`] and [`History::plan`].
    pub async fn at(store: &dyn Store, folder: &str, moment_ms: u64) -> Result<Self> {
        let plan = || async { History::read(store, folder).await?.plan(moment_ms, moment_ms) };
        // A listing can miss both the old and the new object that close an idle partition.
        match plan().await {
            Err(Error::NotRestorable(_)) => plan().await,
            planned => planned,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_locator_is_read_as_it_was_written(
            store: Option<u64>, name in "stator/.*", moment_ms: Option<u64>,
        ) {
            let locator = Locator { store: store.map(StoreId), name, moment_ms };
            let text = locator.to_string();
            prop_assert_eq!(text == locator.name, store.is_none() && moment_ms.is_none());
            prop_assert_eq!(Locator::parse(&text), locator);
        }
    }
}
