//! The faults that tests have ordered from `stator local`, and which requests get them.
//!
//! This module only decides, without IO. `dynamodb::faults` in the protocols injects the faults.
//! `fault` has their settings, and `history` the old versions for stale reads.
//!
//! # Invariants
//! Whether a request gets a fault depends only on the fault's settings, and on how many requests it
//! has matched before. So neither the time nor requests that it does not match change its sequence.

mod fault;
mod history;
#[cfg(test)]
mod tests;

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use stator_model::api::OperationKind;
use stator_model::sync::Mutex;
use stator_model::{Error, ErrorKind, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub use self::fault::{Fault, FaultKind};
use self::history::{HiddenWrites, History};
pub use self::history::{OldItems, OldVersion};

/// The maximum number of faults in a database.
const FAULTS_MAX: usize = 256;

/// Whether an operation reads or writes items. Other operations get only the faults that name them.
pub const fn is_for_items(operation: OperationKind) -> bool {
    use OperationKind as Kind;
    matches!(
        operation,
        Kind::GetItem
            | Kind::PutItem
            | Kind::UpdateItem
            | Kind::DeleteItem
            | Kind::Query
            | Kind::Scan
            | Kind::SearchVectors
            | Kind::BatchGetItem
            | Kind::BatchWriteItem
            | Kind::TransactGetItems
            | Kind::TransactWriteItems
            | Kind::ExecuteStatement
            | Kind::BatchExecuteStatement
            | Kind::ExecuteTransaction
    )
}

/// The facts of a request that faults match.
pub struct Subject<'a> {
    /// The operation that the client has called.
    pub operation: OperationKind,
    /// The tables that the request uses, each with the index that it reads.
    pub targets: Vec<(&'a str, Option<&'a str>)>,
    pub now_ns: u64,
}

/// A fault that a request gets.
#[derive(Debug)]
pub struct Injection {
    /// The positions in [`Subject::targets`] that the fault covers.
    pub targets: Vec<usize>,
    pub delay: Duration,
    pub items: Option<u32>,
    hidden: HiddenWrites,
}

/// A fault of a server for tests, and how many requests have had it.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct FaultStatus {
    /// The number by which the fault can be removed.
    pub id: u64,
    /// The fault as it was ordered.
    #[serde(flatten)]
    pub fault: Fault,
    /// How many requests could have had the fault.
    pub matched: u64,
    /// How many requests have had it.
    pub injected: u64,
    /// Whether the fault belongs to the realistic mix.
    pub realistic: bool,
    /// The number of the first write after the order.
    #[serde(skip)]
    first_write: u64,
}

impl FaultStatus {
    fn is_active(&self) -> bool {
        self.fault.count.is_none_or(|count| self.injected < count)
    }

    fn hidden(&self, now_ns: u64) -> HiddenWrites {
        let from_ns = self.fault.ms.map_or(0, |ms| now_ns.saturating_sub(ms * 1_000_000));
        HiddenWrites { from_number: self.first_write, from_ns }
    }

    /// Counts the request if it matches, and decides whether it gets the fault.
    fn draw(&mut self, subject: &Subject<'_>) -> Option<Injection> {
        let targets = self.fault.targets_in(subject)?;
        let Fault { kind, rate, seed, ms, items, .. } = self.fault;
        // The kind keeps faults with one seed from choosing the same requests.
        let input = [self.matched.to_le_bytes(), (kind as u64).to_le_bytes()];
        let random = xxh3_64_with_seed(input.as_flattened(), seed.unwrap_or(0));
        let fraction = (random >> 11) as f64 / (1_u64 << 53) as f64;
        self.matched += 1;
        if fraction >= rate.unwrap_or(1.0) {
            return None;
        }
        self.injected += 1;
        tracing::info!(
            fault = self.id,
            ?kind,
            operation = subject.operation.name(),
            "injected a fault"
        );
        let delay = Duration::from_millis(ms.unwrap_or(0));
        Some(Injection { targets, delay, items, hidden: self.hidden(subject.now_ns) })
    }
}

/// The faults of one database.
#[derive(Default)]
pub struct Faults(Mutex<State>);

#[derive(Default)]
struct State {
    /// The ordered faults from the oldest to the newest, and then the realistic ones.
    faults: Vec<FaultStatus>,
    last_id: u64,
    history: History,
    injected: Counter,
}

impl State {
    fn insert(&mut self, fault: Fault, realistic: bool) -> FaultStatus {
        self.last_id += 1;
        let (id, first_write) = (self.last_id, self.history.next_number());
        let status = FaultStatus { id, fault, matched: 0, injected: 0, realistic, first_write };
        let position = self.faults.partition_point(|it| realistic || !it.realistic);
        self.faults.insert(position, status.clone());
        status
    }

    fn hiding_writes(&self) -> impl Iterator<Item = &FaultStatus> {
        self.faults.iter().filter(|it| it.is_active() && it.fault.kind.hides_writes())
    }
}

impl Faults {
    /// Creates an empty list, which counts its injections in a metric.
    pub fn new(injected: Counter) -> Self {
        Self(Mutex::new(State { injected, ..State::default() }))
    }

    /// Adds a fault.
    ///
    /// # Errors
    /// The fault is invalid, or too many are active.
    pub fn add(&self, fault: Fault) -> Result<FaultStatus> {
        fault.check()?;
        let mut state = self.0.lock();
        if state.faults.len() >= FAULTS_MAX {
            let Some(ended) = state.faults.iter().position(|it| !it.is_active()) else {
                let what = format!("{FAULTS_MAX} faults are active already: remove some");
                return Err(Error::new(ErrorKind::LimitExceeded, what));
            };
            state.faults.remove(ended);
        }
        Ok(state.insert(fault, false))
    }

    /// Adds the realistic mix, when the database starts.
    pub fn add_realistic(&self, seed: u64) {
        let mut state = self.0.lock();
        for fault in Fault::realistic(seed) {
            state.insert(fault, true);
        }
    }

    /// Removes a fault. Returns whether it existed.
    pub fn remove(&self, id: u64) -> bool {
        let mut state = self.0.lock();
        let before = state.faults.len();
        state.faults.retain(|it| it.id != id);
        state.faults.len() < before
    }

    /// Removes the ordered faults. The realistic ones start again, so that a test has the same
    /// faults whichever tests ran before it.
    pub fn clear(&self) {
        let mut state = self.0.lock();
        state.faults.retain(|it| it.realistic);
        for status in &mut state.faults {
            (status.matched, status.injected) = (0, 0);
        }
        state.history.trim(&[]);
    }

    pub fn list(&self) -> Vec<FaultStatus> {
        self.0.lock().faults.clone()
    }

    /// Whether any request can get a fault.
    pub fn is_active(&self) -> bool {
        self.0.lock().faults.iter().any(FaultStatus::is_active)
    }

    /// Decides whether a request gets a fault of this kind. Call it only if the request can have it.
    pub fn draw(&self, kind: FaultKind, subject: &Subject<'_>) -> Option<Injection> {
        let mut state = self.0.lock();
        let mut of_kind =
            state.faults.iter_mut().filter(|it| it.fault.kind == kind && it.is_active());
        let injection = of_kind.find_map(|it| it.draw(subject))?;
        state.injected.inc();
        Some(injection)
    }

    /// Whether writes to a table must [record](Self::record) the versions that they replace.
    pub fn needs_history(&self, table_name: &str) -> bool {
        self.0.lock().hiding_writes().any(|it| it.fault.covers_table(table_name))
    }

    pub fn record(&self, version: OldVersion) {
        let mut state = self.0.lock();
        let needed: Vec<_> =
            state.hiding_writes().map(|it| it.hidden(version.written_ns)).collect();
        state.history.push(version);
        state.history.trim(&needed);
    }

    /// The versions that a stale read of a table finds instead of the current ones.
    pub fn old_items(&self, injection: &Injection, table_id: u32) -> OldItems {
        self.0.lock().history.old_items(table_id, injection.hidden)
    }
}
