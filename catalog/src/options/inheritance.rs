//! Decides which options a restored table gets. The store has all of them.

use std::collections::BTreeMap;

use super::TableOptions;
use super::policies::OF_TABLE;
use crate::records::TableRecord;
use crate::settings::label;

/// The role of a restored table.
#[derive(Clone, Copy, Debug)]
pub enum Heir {
    /// It exists beside its source, and lacks what DynamoDB does not restore.
    Copy,
    /// It replaces its source. If both have an enabled stream, this has the `begun_ms` of the old
    /// one and of the new one.
    Successor { streams: Option<(u64, u64)> },
}

impl Heir {
    pub fn successor(old: &TableRecord, new: &TableRecord) -> Self {
        let [old, new] = [old, new].map(|it| it.settings.stream().map(|stream| stream.begun_ms));
        Self::Successor { streams: old.zip(new) }
    }
}

/// Keeps the table's own value, and gives that of its enabled stream to the new stream.
fn for_new_stream<T>(
    mut old: BTreeMap<String, T>,
    streams: Option<(u64, u64)>,
) -> BTreeMap<String, T> {
    let of_stream = streams.and_then(|(from, to)| Some((label(to), old.remove(&label(from))?)));
    old.remove_entry(OF_TABLE).into_iter().chain(of_stream).collect()
}

impl TableOptions {
    /// The options of a table that is restored from a table with these.
    pub fn inherited_by(self, heir: Heir) -> Self {
        // This pattern has no `..`, so a new option needs a decision here.
        let Self {
            table,
            indexes,
            on_demand_since_ms,
            encryption_key,
            placement,
            insights,
            index_splits,
            rest,
            class,
            tags,
            stream_tags,
            policies,
            backup_schedule,
            // The new table has no earlier moments.
            earlier_expiry: _,
            // It describes an earlier restore.
            withheld: _,
        } = self;
        let copy = Self {
            table,
            indexes,
            on_demand_since_ms,
            encryption_key,
            placement,
            insights,
            index_splits,
            rest,
            ..Self::default()
        };
        match heir {
            Heir::Copy => copy,
            Heir::Successor { streams } => {
                let policies = for_new_stream(policies, streams);
                let stream_tags = for_new_stream(stream_tags, streams);
                Self { class, tags, stream_tags, policies, backup_schedule, ..copy }
            }
        }
    }
}
