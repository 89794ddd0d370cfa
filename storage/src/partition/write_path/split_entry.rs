//! Builds the entry that splits a partition, and decides what the children inherit (R67).
//!
//! The entry has only puts. The first one is the parent's [`Lineage`], which ends with the split. The
//! others are the parent's last settings, and the children's first records. So applying the entry
//! reads nothing.

use bytes::Bytes;

use super::entry::{self, FORMAT_OF_SPLIT};
use crate::machine::AppliedMark;
use crate::mutation::{Mutation, planted};
use crate::partition::handover::Handover;
use crate::partition::lineage::Lineage;
use crate::partition::record::{self, AppliedRecord, Counters, ReplicaState};
use crate::partition::settings::{self, Settings};
use crate::partition::source::{self, Sources};
use crate::partition::spec::PartitionSpec;
use crate::partition::split::{Split, SplitChild};
use crate::partition::transactions::records::{Record as _, Summary};

/// A split, and the parent's state before it.
pub struct SplitEntry<'a> {
    /// The split.
    pub split: &'a Split,
    /// The items of the lower and the upper child.
    pub counters: [Counters; 2],
    /// The parent.
    pub spec: &'a PartitionSpec,
    /// The splits of the parent's ancestors.
    pub ancestors: &'a [Split],
    /// The parent's settings.
    pub settings: &'a Settings,
    /// The parent's sources.
    pub sources: &'a Sources,
    /// The parent's commit time and bound on tokens.
    pub transactions: Summary,
    /// The parent's highest stamp.
    pub highest_stamp: u64,
}

impl SplitEntry<'_> {
    /// The payload for [`entry::seal`], and the number of its writes.
    #[must_use]
    pub fn payload(&self) -> (Vec<u8>, u32) {
        let (mut payload, mut writes) = (Vec::new(), 0);
        let mut put = |key: Bytes, value: &dyn Fn(&Bytes) -> Bytes| {
            entry::push(&mut payload, &key, Some(&value(&key)));
            writes += 1;
        };
        let (parent, lineage) = (self.spec.group, self.lineage());
        put(Lineage::key(parent), &|key| lineage.seal(key));
        put(settings::key_of(parent), &|_| self.parent_settings().encode(parent));
        if self.settings.archive.is_some() {
            // The parent and its children derive the handover from the same commit time.
            put(Summary::key(parent), &|key| self.transactions.seal(key));
        }
        for (child, counters) in self.split.children().into_iter().zip(self.counters) {
            let group = child.group;
            put(record::key_of(group), &|_| self.first_record(child, counters).encode(group));
            put(Lineage::key(group), &|key| lineage.seal(key));
            put(settings::key_of(group), &|_| self.child_settings(counters).encode(group));
            put(Summary::key(group), &|key| self.child_summary().seal(key));
            for (name, state) in self.sources {
                // Every partition of a table feeds every partition of its index.
                let overlaps =
                    state.first_hash <= child.last_hash && child.first_hash <= state.last_hash;
                if overlaps || self.spec.is_index() {
                    put(name.key(group), &|key| source::encode(state, key));
                }
            }
        }
        payload[0] = FORMAT_OF_SPLIT;
        (payload, writes)
    }

    /// The lineage of the parent and of both children.
    pub(super) fn lineage(&self) -> Lineage {
        let splits = self.ancestors.iter().chain([self.split]).cloned().collect();
        Lineage { splits, ..Lineage::default() }
    }

    /// The parent keeps only the readers of its change log that the children cannot serve.
    pub(super) fn parent_settings(&self) -> Settings {
        let Settings { version, streams, archive, triggers, .. } = self.settings.clone();
        Settings { version, streams, archive, triggers, ..Settings::default() }
    }

    fn child_settings(&self, counters: Counters) -> Settings {
        let mut settings = self.settings.clone();
        let handover = Handover::new(self.split.index, self.transactions.commit_time);
        settings.archive = settings.archive.map(|archive| archive.inherited(handover));
        settings.triggers.iter_mut().for_each(|it| *it = it.inherited(self.split.index));
        if let Some(expiry) = &mut settings.expiry {
            // The queue belongs to the parent's group, so the child's leader builds a new one.
            expiry.is_queued = counters.item_count == 0;
        }
        settings
    }

    fn child_summary(&self) -> Summary {
        match planted(Mutation::TokenBoundNotInherited) {
            true => Summary { tokens_until_ms: 0, ..self.transactions },
            false => self.transactions,
        }
    }

    fn first_record(&self, child: SplitChild, counters: Counters) -> AppliedRecord {
        let Split { index, term, .. } = *self.split;
        let configuration = Some(self.split.configuration().into());
        AppliedRecord {
            state: ReplicaState::Serving,
            mark: AppliedMark { index, term, voters: Vec::new(), configuration },
            generation: child.generation,
            highest_stamp: self.highest_stamp,
            counters,
            complete_from: 0,
            install_steps: 0,
        }
    }
}
