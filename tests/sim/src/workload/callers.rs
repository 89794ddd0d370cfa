//! Callers are simulated clients. Each has one call in flight, to a contended item or to a rarely
//! shared one.
//!
//! A caller sends its call directly to the presumed leader, and retries after a refusal until it
//! times out. A call that definitely had no effect is removed from the history. A write with an
//! unknown result stays in it without a response. Items are replaced regularly, so that their
//! histories stay short enough to check.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;

use stator_consensus::{GroupId, Refusal};
use stator_model::EncodedItem;
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

use crate::history::{Input, ItemHistory};
use crate::invariants::{CheckResult, Invariants};
use crate::requests::{self, id_of, last_after};
use crate::rng::Rng;
use crate::workload::vectors::add_vector;
use crate::world::layout::{ItemName, groups};
use crate::world::plan::Plan;
use crate::world::time::{MS, Ns};

/// Clients switch to a new item after this many calls, so that each history stays short enough to
/// check.
const CALLS_MAX: usize = 500;
/// Clients switch to a new item after this many writes with an unknown result. Each such write can
/// double the linearizability checker's search space.
const UNCERTAIN_MAX: usize = 6;

/// A node's response to a caller.
#[derive(Debug)]
pub(crate) enum Reply {
    Outcome(PartitionOutcome),
    Found(Option<EncodedItem>),
    Refused(Refusal),
}

/// The state of all callers, and the histories of their items.
pub(crate) struct Callers {
    pub(crate) rng: Rng,
    /// The items in use, contended ones first.
    slots: Vec<ItemSlot>,
    contended: usize,
    large_per_mille: u64,
    /// The limit for the padding of a batch, whose items share one record of the small log.
    batch_pad_max: usize,
    has_vectors: bool,
    pub(crate) items: Vec<TrackedItem>,
    pub(crate) callers: Vec<Option<u64>>,
    pub(crate) calls: BTreeMap<u64, Call>,
    /// Maps the id of each call's latest attempt to the call's id.
    pub(crate) attempts: BTreeMap<u64, u64>,
    last_id: u64,
    /// A logical clock that orders the events of all histories.
    tick: u64,
    /// The presumed leader of each group.
    pub(crate) leaders: BTreeMap<GroupId, usize>,
    /// The remaining calls of the liveness phase. `None` before that phase.
    pub(crate) final_calls: Option<VecDeque<(usize, Input)>>,
    finished: u64,
    /// An item that callers prefer, and until when.
    focus: Option<(usize, Ns)>,
    /// A partition that callers avoid, and until when.
    avoided: Option<(GroupId, Ns)>,
    /// The mean pause between two calls. It changes at random.
    pub(crate) think_time: Ns,
}

struct ItemSlot {
    name: String,
    item: usize,
    generation: u64,
}

/// An item that clients use or have used, with the history of their calls to it.
pub(crate) struct TrackedItem {
    pub(crate) name: ItemName,
    history: ItemHistory,
    uncertain: usize,
    /// The id of the item's last write, as far as clients know.
    last: Option<u64>,
}

/// A call in flight.
pub(crate) struct Call {
    pub(crate) caller: usize,
    pub(crate) group: GroupId,
    pub(crate) parts: Vec<CallPart>,
    pub(crate) request: Option<PartitionRequest>,
    pub(crate) until: Ns,
    pub(crate) attempt: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct CallPart {
    pub(crate) item: usize,
    pub(crate) input: Input,
    /// The call's index in the item's history.
    pub(crate) number: usize,
}

impl Callers {
    pub(crate) fn new(rng: Rng, plan: &Plan) -> Self {
        let mut callers = Self {
            rng,
            slots: Vec::new(),
            contended: plan.contended,
            large_per_mille: plan.large_per_mille,
            has_vectors: plan.layout.vectors,
            batch_pad_max: plan.log.segment_bytes as usize / 5,
            items: Vec::new(),
            callers: vec![None; plan.callers],
            calls: BTreeMap::new(),
            attempts: BTreeMap::new(),
            last_id: 1,
            tick: 0,
            leaders: BTreeMap::new(),
            final_calls: None,
            finished: 0,
            focus: None,
            avoided: None,
            think_time: 20 * MS,
        };
        for slot in 0..plan.contended + plan.uncontended {
            let kind = if slot < plan.contended { "hot" } else { "item" };
            let name = format!("{kind}-{slot}");
            let item = callers.new_item(&format!("{name}-0"));
            callers.slots.push(ItemSlot { name, item, generation: 0 });
        }
        callers
    }

    fn new_item(&mut self, name: &str) -> usize {
        self.items.push(TrackedItem {
            name: ItemName::new(name),
            history: ItemHistory::default(),
            uncertain: 0,
            last: None,
        });
        self.items.len() - 1
    }

    pub(crate) fn id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn tick(&mut self) -> u64 {
        self.tick += 1;
        self.tick
    }

    /// Returns the item in a slot. Replaces it first if its history is full.
    fn item_at(&mut self, slot: usize) -> usize {
        let tracked = &self.items[self.slots[slot].item];
        if tracked.history.len() < CALLS_MAX && tracked.uncertain < UNCERTAIN_MAX {
            return self.slots[slot].item;
        }
        self.slots[slot].generation += 1;
        let name = format!("{}-{}", self.slots[slot].name, self.slots[slot].generation);
        let item = self.new_item(&name);
        self.slots[slot].item = item;
        item
    }

    /// Makes clients prefer the item of `attempt` until `until`. Does nothing and returns false
    /// unless the call's deadline is more than 50 ms after `until`.
    pub(crate) fn focus(&mut self, attempt: u64, until: Ns) -> bool {
        let call = self.attempts.get(&attempt).and_then(|call| self.calls.get(call));
        let Some(call) = call.filter(|call| call.until > until + 50 * MS) else { return false };
        self.focus = Some((call.parts[0].item, until));
        true
    }

    /// Makes callers avoid a partition until `until`.
    pub(crate) const fn avoid(&mut self, group: GroupId, until: Ns) {
        self.avoided = Some((group, until));
    }

    /// Picks an item. Retries a few times if it is in the avoided partition.
    fn draw_item(&mut self, now: Ns) -> usize {
        let mut item = self.draw_any_item(now);
        for _ in 0..4 {
            match self.avoided {
                Some((group, until)) if now < until && self.items[item].name.group == group => {
                    item = self.draw_any_item(now);
                }
                _ => break,
            }
        }
        item
    }

    fn draw_any_item(&mut self, now: Ns) -> usize {
        if let Some((item, until)) = self.focus
            && now < until
            && self.items[item].uncertain < UNCERTAIN_MAX
            && self.rng.chance(500)
        {
            return item;
        }
        let is_contended = self.rng.chance(500);
        let slot = if is_contended {
            self.rng.index(self.contended)
        } else {
            self.contended + self.rng.index(self.slots.len() - self.contended)
        };
        self.item_at(slot)
    }

    /// Picks an item in use, usually a contended one.
    pub(crate) fn any_item(&self, rng: &mut Rng) -> usize {
        let slots = if rng.chance(700) { self.contended } else { self.slots.len() };
        self.slots[rng.index(slots)].item
    }

    pub(crate) fn contended_items(&self) -> Vec<usize> {
        self.slots[..self.contended].iter().map(|slot| slot.item).collect()
    }

    fn draw_input(&mut self, item: usize) -> Input {
        let id = self.id();
        let last = self.items[item].last;
        requests::draw(&mut self.rng, id, last)
    }

    /// Draws the next call: an operation on one item, or a batch of writes in one partition.
    pub(crate) fn draw_parts(&mut self, now: Ns) -> Vec<(usize, Input)> {
        let first = self.draw_item(now);
        let input = self.draw_input(first);
        let mut parts = vec![(first, input)];
        if matches!(input, Input::Put { .. }) && self.rng.chance(300) {
            let group = self.items[first].name.group;
            for _ in 0..6 {
                let item = self.draw_item(now);
                let is_new = parts.iter().all(|(other, _)| *other != item);
                if is_new && self.items[item].name.group == group {
                    let id = self.id();
                    let input = match self.rng.chance(800) {
                        true => Input::Put { id, old: false },
                        false => Input::Delete { old: false },
                    };
                    parts.push((item, input));
                }
            }
        }
        parts
    }

    fn pad(&mut self) -> usize {
        if self.rng.chance(self.large_per_mille) {
            self.rng.between(3_000, 9_000) as usize
        } else {
            self.rng.below(120) as usize
        }
    }

    /// Records the start of a call, and returns its id.
    pub(crate) fn begin(&mut self, caller: usize, parts: &[(usize, Input)], until: Ns) -> u64 {
        let call = self.id();
        let group = self.items[parts[0].0].name.group;
        let mut writes = Vec::new();
        let mut begun = Vec::new();
        let mut pad_left = self.batch_pad_max;
        for (item, input) in parts.iter().copied() {
            let pad = self.pad().min(pad_left);
            pad_left -= pad;
            let tick = self.tick();
            let tracked = &mut self.items[item];
            writes.extend(tracked.name.write(input, pad));
            begun.push(CallPart { item, input, number: tracked.history.invoke(tick, input) });
        }
        if self.has_vectors {
            writes.iter_mut().for_each(add_vector);
        }
        let request = match writes.len() {
            0 => None,
            1 => writes.pop().map(PartitionRequest::Write),
            _ => Some(PartitionRequest::Writes(writes)),
        };
        let pending = Call { caller, group, parts: begun, request, until, attempt: 0 };
        self.calls.insert(call, pending);
        self.callers[caller] = Some(call);
        call
    }

    /// Records the result of a call. Returns the ids of the writes that definitely had no effect.
    pub(crate) fn end(&mut self, call: u64, end: &CallResult<'_>) -> Vec<u64> {
        let mut aborted = Vec::new();
        let Some(ended) = self.calls.remove(&call) else { return aborted };
        self.attempts.remove(&ended.attempt);
        self.callers[ended.caller] = None;
        self.finished += 1;
        for (at, part) in ended.parts.iter().enumerate() {
            let tick = self.tick();
            let tracked = &mut self.items[part.item];
            let output = match end {
                CallResult::Answered(outputs) => outputs[at],
                CallResult::Unknown if !matches!(part.input, Input::Get) => {
                    tracked.uncertain += 1;
                    continue;
                }
                CallResult::Aborted | CallResult::Unknown => None,
            };
            if let Some(output) = output {
                tracked.history.answer(part.number, tick, output);
                tracked.last = last_after(part.input, output, tracked.last);
            } else {
                tracked.history.forget(part.number);
                aborted.extend(id_of(part.input));
            }
        }
        aborted
    }

    /// Checks that the successful writes of an attempt are committed, and the failed ones are not.
    pub(crate) fn check_outcome(
        &self,
        invariants: &Invariants,
        attempt: u64,
        outcome: &PartitionOutcome,
    ) -> CheckResult {
        let Some(call) = self.attempts.get(&attempt).and_then(|call| self.calls.get(call)) else {
            return Ok(());
        };
        for (part, outcome) in call.parts.iter().zip(write_outcomes(outcome)) {
            match (id_of(part.input), outcome) {
                (Some(id), Ok(_)) => invariants.acknowledged.acknowledged(id)?,
                (Some(id), Err(_)) => invariants.acknowledged.refused(id)?,
                (None, _) => {}
            }
        }
        Ok(())
    }

    /// Checks that no write of a refused attempt is committed.
    pub(crate) fn check_refusal(&self, invariants: &Invariants, attempt: u64) -> CheckResult {
        let Some(call) = self.attempts.get(&attempt).and_then(|call| self.calls.get(call)) else {
            return Ok(());
        };
        let ids = call.parts.iter().filter_map(|part| id_of(part.input));
        ids.into_iter().try_for_each(|id| invariants.acknowledged.refused(id))
    }

    /// Switches to the final calls: one write to each partition, and one read of each item.
    pub(crate) fn begin_final_calls(&mut self) {
        let mut last = VecDeque::new();
        for group in groups() {
            let item = (0..)
                .map(|number| format!("last-{}-{number}", group.0))
                .find(|name| ItemName::new(name).group == group)
                .map(|name| self.new_item(&name));
            if let Some(item) = item {
                let id = self.id();
                last.push_back((item, Input::Put { id, old: true }));
            }
        }
        for item in 0..self.items.len() {
            last.push_back((item, Input::Get));
        }
        self.final_calls = Some(last);
    }

    pub(crate) fn is_done(&self) -> bool {
        self.calls.is_empty() && self.final_calls.as_ref().is_some_and(VecDeque::is_empty)
    }

    /// Describes the unfinished calls, for a failure message.
    pub(crate) fn open_calls(&self) -> String {
        let mut text = String::new();
        for call in self.calls.values() {
            // Writing to a string does not fail.
            let _ = write!(text, "[group {}: {:?}] ", call.group.0, call.parts);
        }
        let left = self.final_calls.as_ref().map_or(0, VecDeque::len);
        let _ = write!(text, "and {left} not started");
        text
    }

    pub(crate) const fn finished(&self) -> u64 {
        self.finished
    }

    pub(crate) fn check_histories(&self) -> CheckResult {
        for tracked in &self.items {
            let checked = tracked.history.check();
            checked.map_err(|message| format!("item {}: {message}", tracked.name.name))?;
        }
        Ok(())
    }
}

pub(crate) enum CallResult<'a> {
    /// The output of each part, or `None` if the part did not fit into the entry and had no effect.
    Answered(&'a [Option<crate::history::Output>]),
    Aborted,
    Unknown,
}

pub(crate) fn write_outcomes(
    outcome: &PartitionOutcome,
) -> &[stator_storage::partition::WriteOutcome] {
    match outcome {
        PartitionOutcome::Write(one) => std::slice::from_ref(one),
        PartitionOutcome::Writes(many) => many,
        PartitionOutcome::Transaction(_)
        | PartitionOutcome::Locked { .. }
        | PartitionOutcome::Held(_)
        | PartitionOutcome::Split(_)
        | PartitionOutcome::Merged(_)
        | PartitionOutcome::Sums { .. }
        | PartitionOutcome::Closed(_)
        | PartitionOutcome::Fenced(_)
        | PartitionOutcome::Gone
        | PartitionOutcome::Done => &[],
        PartitionOutcome::Metered(outcome, _) => write_outcomes(outcome),
    }
}
