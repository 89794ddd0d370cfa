//! Decides where a reader starts in the shards for which it has no position (R69, R72).
//!
//! A position before a child's first sequence number also reads its ancestors' changes of its
//! items. So a reader either reads a parent and then enters the children at their first numbers, or
//! skips the parent. Released clients have positions only in children, and so skip the parents.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use stator_model::api::Shard;
use stator_model::error::ErrorKind;

use super::{ShardReader, Since};
use crate::Client;
use crate::error::Result;

/// Where to start in a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShardStart {
    /// Nowhere, because reading starts in its descendants.
    Skip,
    /// At its first sequence number, once its parent has ended. Trimmed changes cause an error.
    AfterParent,
    /// At the oldest available change of its items, which may be in an ancestor.
    Oldest,
    /// After its newest change.
    Now,
}

/// The listed parent of each shard that has one.
struct Parents<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Parents<'a> {
    fn new(shards: &'a [Shard]) -> Self {
        let listed: BTreeSet<&str> = shards.iter().map(|it| &*it.shard_id).collect();
        let links =
            shards.iter().filter_map(|it| Some((&*it.shard_id, it.parent_shard_id.as_deref()?)));
        Self(links.filter(|(_, parent)| listed.contains(parent)).collect())
    }

    fn ancestors(&self, id: &str) -> impl Iterator<Item = &'a str> {
        // The limit ends a cycle in an invalid listing.
        successors(self.0.get(id).copied(), |id| self.0.get(id).copied()).take(self.0.len())
    }

    fn has_ancestor_in(&self, id: &str, ids: &BTreeSet<&str>) -> bool {
        self.ancestors(id).any(|it| ids.contains(it))
    }
}

/// The start of each shard, or `None` if it is `positioned`. Reading starts in the shards that are
/// `trimmed`, and not in their ancestors.
fn plan(
    shards: &[Shard],
    positioned: &BTreeSet<&str>,
    trimmed: &BTreeSet<&str>,
    since: Since,
) -> Vec<Option<ShardStart>> {
    let parents = Parents::new(shards);
    let split: BTreeSet<&str> = parents.0.values().copied().collect();
    let above = positioned.union(trimmed).flat_map(|id| parents.ancestors(id));
    let skipped: BTreeSet<&str> = above.filter(|id| !positioned.contains(id)).collect();
    let start = |id: &str| {
        let starts_now = since == Since::Now && !parents.has_ancestor_in(id, positioned);
        if skipped.contains(id) || starts_now && split.contains(id) {
            ShardStart::Skip
        } else if starts_now {
            ShardStart::Now
        } else if parents.0.get(id).is_some_and(|parent| !skipped.contains(parent)) {
            ShardStart::AfterParent
        } else {
            ShardStart::Oldest
        }
    };
    shards
        .iter()
        .map(|it| (!positioned.contains(&*it.shard_id)).then(|| start(&it.shard_id)))
        .collect()
}

impl Client {
    /// The start of each shard, or `None` if it is `positioned`.
    pub(crate) async fn shard_starts(
        &self,
        stream_arn: &str,
        shards: &[Shard],
        positioned: &BTreeSet<&str>,
        since: Since,
    ) -> Result<Vec<Option<ShardStart>>> {
        // A new reader could never get from a parent into a child whose first changes are trimmed.
        let (parents, mut trimmed) = (Parents::new(shards), BTreeSet::new());
        for (shard, start) in shards.iter().zip(plan(shards, positioned, &trimmed, since)) {
            let id = &*shard.shard_id;
            if start == Some(ShardStart::AfterParent) && !parents.has_ancestor_in(id, positioned) {
                match ShardReader::after_parent(self, stream_arn, shard).new_iterator().await {
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::TrimmedDataAccess => {
                        trimmed.insert(id);
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(plan(shards, positioned, &trimmed, since))
    }
}

#[cfg(test)]
mod tests;
