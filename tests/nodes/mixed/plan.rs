//! What a seed draws: its features, changes, faults and sizes.
//!
//! Each seed leaves out about half of each list. With all of them on, frequent events would hide
//! rare ones: a crash restarts a task that has stopped, and a stream forbids a truncation.

use stator_sim::rng::Rng;

/// The feeds from one table to its indexes or regions. More would only cost time.
const FEEDS_MAX: u32 = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feature {
    Stream,
    LocalIndexes,
    GlobalIndexes,
    Vectors,
    /// They also turn the stream on.
    Triggers,
    Regions,
    Expiry,
    Transactions,
    Recovery,
    Schedule,
    Label,
    Zones,
    Policy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    Create,
    Delete,
    Truncate,
    Split,
    SplitIndex,
    Restore,
    RestoreMoment,
    AddIndex,
    RemoveIndex,
    AddTrigger,
    RemoveTrigger,
    AddNode,
    ReplaceNode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    Crash,
    /// The catalog's leader crashes right after a step of the next change, perhaps several times.
    StopController,
    /// All nodes crash at such a moment.
    StopAll,
    CutOff,
    CutLink,
    Pause,
    FullDisk,
    LostEngine,
    StoreDown,
    ReceiverDown,
    RegionDown,
}

impl Feature {
    pub(super) const ALL: [Self; 13] = {
        use Feature::*;
        [
            Stream,
            LocalIndexes,
            GlobalIndexes,
            Vectors,
            Triggers,
            Regions,
            Expiry,
            Transactions,
            Recovery,
            Schedule,
            Label,
            Zones,
            Policy,
        ]
    };
}

impl Change {
    pub(super) const ALL: [Self; 13] = {
        use Change::*;
        [
            Create,
            Delete,
            Truncate,
            Split,
            SplitIndex,
            Restore,
            RestoreMoment,
            AddIndex,
            RemoveIndex,
            AddTrigger,
            RemoveTrigger,
            AddNode,
            ReplaceNode,
        ]
    };
}

impl Fault {
    pub(super) const ALL: [Self; 11] = {
        use Fault::*;
        [
            Crash,
            StopController,
            StopAll,
            CutOff,
            CutLink,
            Pause,
            FullDisk,
            LostEngine,
            StoreDown,
            ReceiverDown,
            RegionDown,
        ]
    };
    /// The faults that can last until the status must report them.
    pub(super) const LASTING: [Self; 4] =
        [Self::Crash, Self::StoreDown, Self::ReceiverDown, Self::RegionDown];
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) features: Vec<Feature>,
    pub(super) changes: Vec<Change>,
    pub(super) faults: Vec<Fault>,
    /// A fault that follows the others, and lasts.
    pub(super) lasting: Option<Fault>,
    /// The tables at the start.
    pub(super) tables: u32,
    /// The sizes of the first table. The others are small.
    pub(super) sizes: Sizes,
    /// The other regions.
    pub(super) regions: u8,
    /// The longest pause of a writer.
    pub(super) pause_ms: u64,
    /// For a run without random events: its only change, and the step after which the fault follows.
    pub(super) only: Option<(Change, usize)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    pub(super) partitions: u32,
    pub(super) local_indexes: u32,
    pub(super) global_indexes: u32,
    /// Those of the first global index.
    pub(super) index_partitions: u32,
    pub(super) triggers: u32,
}

impl Sizes {
    pub(super) const fn small(partitions: u32) -> Self {
        Self { partitions, local_indexes: 1, global_indexes: 1, index_partitions: 1, triggers: 1 }
    }
}

/// A number up to `most` on a logarithmic scale: each doubling has a chance of 55%.
pub(super) fn scaled(rng: &mut Rng, most: u32) -> u32 {
    let mut least = 1;
    while least < most && rng.chance(550) {
        least *= 2;
    }
    (least + rng.below(least.into()) as u32).min(most)
}

fn half<T: Copy>(rng: &mut Rng, all: &[T]) -> Vec<T> {
    all.iter().copied().filter(|_| rng.chance(500)).collect()
}

impl Plan {
    pub(super) fn draw(seed: u64) -> Self {
        let rng = &mut Rng::new(seed);
        let (features, faults) = (half(rng, &Feature::ALL), half(rng, &Fault::ALL));
        let partitions = scaled(rng, 512);
        let most = FEEDS_MAX / partitions;
        let sizes = Sizes {
            partitions,
            local_indexes: scaled(rng, 5),
            global_indexes: scaled(rng, 20.min(most / partitions.min(4)).max(1)),
            index_partitions: scaled(rng, 64.min(most)),
            triggers: scaled(rng, 16.min(most)),
        };
        let mut plan = Self {
            seed,
            changes: half(rng, &Change::ALL),
            lasting: Some(rng.pick(&Fault::LASTING)).filter(|_| rng.chance(250)),
            tables: 1 + scaled(rng, 16),
            sizes,
            regions: if features.contains(&Feature::Regions) { scaled(rng, 4) as u8 } else { 0 },
            pause_ms: 800 / u64::from(scaled(rng, 8)),
            only: None,
            features,
            faults,
        };
        // Each partition of a region sends to each other region.
        while plan.regions > 1 && partitions * u32::from(plan.regions).pow(2) > FEEDS_MAX {
            plan.regions -= 1;
        }
        plan
    }

    /// A run with all features that the change allows. A plain one lacks those whose work delays the
    /// change until the old locks are gone.
    pub(super) fn stopping(change: Change, step: usize, (fault, is_plain): (Fault, bool)) -> Self {
        use Feature::{Recovery, Regions, Schedule, Stream, Triggers};
        let mut features = Feature::ALL.to_vec();
        features.retain(|it| match it {
            // Its backups would add steps.
            Schedule => false,
            Stream | Triggers | Regions | Recovery => !is_plain,
            _ => true,
        });
        Self {
            seed: 0,
            regions: features.contains(&Regions).into(),
            features,
            changes: Vec::new(),
            faults: vec![fault],
            lasting: None,
            tables: 2,
            sizes: Sizes::small(2),
            pause_ms: 400,
            only: Some((change, step)),
        }
    }

    /// Whether more changes follow the random faults, while a crash has left items locked.
    pub(super) fn interrupts_changes(&self) -> bool {
        self.only.is_none()
            && self.has(Feature::Transactions)
            && self.faults.contains(&Fault::StopAll)
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}
