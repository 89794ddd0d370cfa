//! Records all calls and their results, and chooses the next calls.
//!
//! A *collection* is a group of items with the same partition key, which one Query reads together.
//! After many calls, a collection is replaced by a new one, so that each item's history stays short
//! enough to check.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use stator_model::sync::Mutex;
use stator_sim::history::{Input, Output};
use stator_sim::requests::{self, last_after};
use stator_sim::rng::Rng;
use tokio::time::Instant;

use crate::record::Record;

pub const ITEMS: [&str; 3] = ["a", "b", "c"];
/// The number of hot collections, which together receive half of all calls.
const CONTENDED: usize = 2;
/// The number of collections that share the calls that do not go to a hot collection.
const SPREAD: usize = 10;
/// A collection is replaced after this many calls on one of its items.
const CALLS_MAX: usize = 500;
/// A collection is replaced after this many uncertain writes to one of its items. Each doubles the
/// number of histories that the checker may have to try.
const UNCERTAIN_MAX: usize = 6;
/// The operations that the clients call.
const OPERATIONS: [&str; 7] =
    ["GetItem", "PutItem", "UpdateItem", "DeleteItem", "Query", "BatchGetItem", "BatchWriteItem"];
/// `has_seen_enough` requires each operation to have succeeded for at least this many items.
const ANSWERED_MIN: usize = 10;

/// The read or write of one item within a call. A batch or a Query has several parts.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    pub collection: usize,
    pub item: usize,
    pub input: Input,
}

/// The outcome of a call for one of its items.
#[derive(Clone, Copy, Debug)]
pub enum PartResult {
    Answered(Output),
    /// The call certainly had no effect on the item.
    Void,
    Unknown,
}

/// The kind of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    One,
    Query,
    BatchGet,
    BatchWrite,
}

/// All calls, and the state from which the next ones are chosen.
pub struct CallLog {
    begun: Instant,
    state: Mutex<State>,
    is_over: AtomicBool,
}

struct State {
    records: Vec<Record>,
    collections: Vec<Collection>,
    /// The collections in use, contended ones first.
    places: Vec<usize>,
    moment_ns: u64,
    next_id: u64,
    /// Descriptions of invalid answers that no injected fault can explain.
    wrong: Vec<String>,
}

struct Collection {
    name: String,
    items: [ItemState; ITEMS.len()],
}

#[derive(Clone, Copy, Debug, Default)]
struct ItemState {
    calls: usize,
    uncertain: usize,
    /// The id of the last write that is known to have changed the item. Conditional writes use it
    /// as the expected value.
    last: Option<u64>,
}

impl State {
    /// Returns the nanoseconds since `begun`. Each call returns a greater value than the previous
    /// one.
    fn moment(&mut self, begun: Instant) -> u64 {
        let now = u64::try_from(begun.elapsed().as_nanos()).unwrap_or(u64::MAX);
        self.moment_ns = now.max(self.moment_ns + 1);
        self.moment_ns
    }

    fn id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Returns the index of the collection in slot `place`. First replaces the collection if one of
    /// its items has reached `CALLS_MAX` or `UNCERTAIN_MAX`.
    fn collection(&mut self, place: usize) -> usize {
        let items = &self.collections[self.places[place]].items;
        let is_worn = |item: &ItemState| item.calls >= CALLS_MAX || item.uncertain >= UNCERTAIN_MAX;
        if items.iter().any(is_worn) {
            let (kind, number) =
                (if place < CONTENDED { "hot" } else { "item" }, self.collections.len());
            self.places[place] = self.add(format!("{kind}-{place}-{number}"));
        }
        self.places[place]
    }

    fn add(&mut self, name: String) -> usize {
        self.collections.push(Collection { name, items: Default::default() });
        self.collections.len() - 1
    }

    fn draw_collection(&mut self, rng: &mut Rng) -> usize {
        let place = match rng.chance(500) {
            true => rng.index(CONTENDED),
            false => CONTENDED + rng.index(SPREAD),
        };
        self.collection(place)
    }

    fn draw(&mut self, rng: &mut Rng) -> (Call, Vec<Part>) {
        let collection = self.draw_collection(rng);
        let whole = |input| {
            let part = move |item| Part { collection, item, input };
            (0..ITEMS.len()).map(part).collect()
        };
        match rng.below(100) {
            0..=9 => (Call::Query, whole(Input::Get)),
            10..=14 => {
                let mut parts: Vec<Part> = whole(Input::Get);
                let other = self.draw_collection(rng);
                if other != collection {
                    parts.extend(
                        parts.clone().iter().map(|part| Part { collection: other, ..*part }),
                    );
                }
                (Call::BatchGet, parts)
            }
            15..=24 => {
                let other = self.draw_collection(rng);
                let mut parts = Vec::new();
                for (collection, item) in [(collection, 0), (collection, 2), (other, 1)] {
                    let id = self.id();
                    let input = match rng.chance(800) {
                        true => Input::Put { id, old: false },
                        false => Input::Delete { old: false },
                    };
                    parts.push(Part { collection, item, input });
                }
                (Call::BatchWrite, parts)
            }
            _ => {
                let (item, id) = (rng.index(ITEMS.len()), self.id());
                let last = self.collections[collection].items[item].last;
                (Call::One, vec![Part { collection, item, input: requests::draw(rng, id, last) }])
            }
        }
    }
}

impl CallLog {
    pub fn new() -> Arc<Self> {
        let mut state = State {
            records: Vec::new(),
            collections: Vec::new(),
            places: Vec::new(),
            moment_ns: 0,
            next_id: 1,
            wrong: Vec::new(),
        };
        for place in 0..CONTENDED + SPREAD {
            let collection = state.add(format!("first-{place}"));
            state.places.push(collection);
        }
        Arc::new(Self {
            begun: Instant::now(),
            state: Mutex::new(state),
            is_over: AtomicBool::new(false),
        })
    }

    /// Returns the nanoseconds since the log was created, by the clock that timestamps the records.
    pub fn now_ns(&self) -> u64 {
        self.state.lock().moment(self.begun)
    }

    /// Records the start of a call. Returns the positions of its records.
    pub fn begin(&self, client: usize, op: &str, parts: &[Part]) -> Vec<usize> {
        let mut state = self.state.lock();
        let mut places = Vec::new();
        for part in parts {
            let invoked_ns = state.moment(self.begun);
            let collection = &mut state.collections[part.collection];
            collection.items[part.item].calls += 1;
            let key = format!("{}/{}", collection.name, ITEMS[part.item]);
            places.push(state.records.len());
            state.records.push(Record {
                client,
                op: op.to_owned(),
                key,
                input: part.input,
                output: None,
                invoked_ns,
                returned_ns: None,
                is_void: false,
            });
        }
        places
    }

    /// Records the end of a call.
    pub fn end(&self, places: &[usize], parts: &[Part], part_results: &[PartResult]) {
        let state = &mut *self.state.lock();
        for ((place, part), part_result) in places.iter().zip(parts).zip(part_results) {
            let returned_ns = state.moment(self.begun);
            let known = &mut state.collections[part.collection].items[part.item];
            match (*part_result, part.input) {
                (PartResult::Answered(output), input) => {
                    known.last = last_after(input, output, known.last);
                    let record = &mut state.records[*place];
                    (record.output, record.returned_ns) = (Some(output), Some(returned_ns));
                }
                // Exclude refused calls and unanswered reads from the history: they neither changed
                // nor observed the item.
                (PartResult::Void, _) | (PartResult::Unknown, Input::Get) => {
                    state.records[*place].is_void = true;
                }
                (PartResult::Unknown, _) => known.uncertain += 1,
            }
        }
    }

    /// Records an invalid answer that no injected fault can explain.
    pub fn report_violation(&self, what: String) {
        self.state.lock().wrong.push(what);
    }

    /// Checks that every client and every operation has had enough successful calls since
    /// `since_ns`. Otherwise, a cluster that refuses all calls would pass the test.
    ///
    /// # Errors
    /// An operation or a client had too few successful calls. The message names it.
    pub fn has_seen_enough(&self, callers: usize, since_ns: u64) -> Result<(), String> {
        let state = self.state.lock();
        let begun = state.records.partition_point(|record| record.invoked_ns < since_ns);
        let answered = || state.records[begun..].iter().filter(|it| it.returned_ns.is_some());
        for op in OPERATIONS {
            let items = answered().filter(|record| record.op == op).count();
            if items < ANSWERED_MIN {
                return Err(format!("{op} was answered for {items} items only"));
            }
        }
        let is_left = |caller: &usize| !answered().any(|record| record.client == *caller);
        match (0..callers).find(is_left) {
            Some(caller) => Err(format!("caller {caller} is not answered")),
            None => Ok(()),
        }
    }

    /// Chooses the next call.
    pub fn draw(&self, rng: &mut Rng) -> (Call, Vec<Part>) {
        self.state.lock().draw(rng)
    }

    /// Returns a new id for a write.
    pub fn id(&self) -> u64 {
        self.state.lock().id()
    }

    /// Adds a collection that `draw` does not use.
    pub fn add(&self, name: &str) {
        self.state.lock().add(name.to_owned());
    }

    /// Returns the names of all collections, including replaced ones.
    pub fn collections(&self) -> Vec<String> {
        self.state.lock().collections.iter().map(|collection| collection.name.clone()).collect()
    }

    /// Returns the collection name and the index in `ITEMS` of each item that a call uses.
    pub fn names(&self, parts: &[Part]) -> Vec<(String, usize)> {
        let state = self.state.lock();
        let name = |part: &Part| (state.collections[part.collection].name.clone(), part.item);
        parts.iter().map(name).collect()
    }

    /// Asks the clients to stop.
    pub fn stop_clients(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    pub fn is_stopped(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Takes all records out of the log, together with the descriptions of invalid answers.
    pub fn close(&self) -> (Vec<Record>, Vec<String>) {
        let mut state = self.state.lock();
        (std::mem::take(&mut state.records), std::mem::take(&mut state.wrong))
    }
}
