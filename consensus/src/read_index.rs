//! Read index: asks a quorum whether this replica still leads, for all readers that wait (R5).
//!
//! Readers that arrive while a request is in flight wait for the next one, because a confirmation
//! is valid only for readers that arrived before the request. raft-rs drops requests silently, so
//! an unanswered one is repeated after a few ticks. The repeat gets a new context, because a
//! duplicated old answer could confirm a reused one.
//!
//! An answer confirms the readers of its request and of all earlier ones. So it still counts if the
//! round trip is longer than the wait for a repeat (R81).

use std::collections::BTreeMap;

use stator_storage::mutation::{Mutation, planted};

/// How many unanswered requests are remembered.
const IN_FLIGHT_MAX: usize = 8;

/// A read index request to the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadIndexRequest {
    pub(crate) term: u64,
    counter: u64,
    /// The time just before the request.
    pub(crate) requested_ns: u64,
    requested_tick: u64,
}

impl ReadIndexRequest {
    /// Identifies the request in its answer. It is unique even across restarts, because a replica
    /// leads a term only once.
    pub(crate) fn context(&self) -> Vec<u8> {
        let counter = if planted(Mutation::ContextReused) { 0 } else { self.counter };
        [self.term.to_be_bytes(), counter.to_be_bytes()].concat()
    }
}

/// Readers that wait for a confirmation.
#[derive(Debug)]
pub(crate) struct ReadIndexQueue<W> {
    counter: u64,
    /// Unanswered requests, oldest first, each with the readers that no earlier one covers.
    in_flight: Vec<(ReadIndexRequest, Vec<W>)>,
    next: Vec<W>,
    /// Confirmed readers, by the index that must be applied before they can go on.
    confirmed: BTreeMap<u64, Vec<W>>,
    len: usize,
    /// Bytes held by all readers.
    bytes: usize,
    bytes_of: fn(&W) -> usize,
    retry_ticks: u64,
}

impl<W> ReadIndexQueue<W> {
    /// Creates an empty queue. `bytes_of` returns the memory that a waiting reader holds.
    pub(crate) const fn new(retry_ticks: u64, bytes_of: fn(&W) -> usize) -> Self {
        Self {
            counter: 0,
            in_flight: Vec::new(),
            next: Vec::new(),
            confirmed: BTreeMap::new(),
            len: 0,
            bytes: 0,
            bytes_of,
            retry_ticks,
        }
    }

    /// Adds a reader that waits for the next request.
    pub(crate) fn wait(&mut self, reader: W) {
        self.add_size(&reader);
        self.next.push(reader);
    }

    /// Adds a reader that needs no quorum confirmation and only waits until `index` is applied.
    pub(crate) fn admit(&mut self, index: u64, reader: W) {
        self.add_size(&reader);
        self.confirmed.entry(index).or_default().push(reader);
    }

    fn add_size(&mut self, reader: &W) {
        self.len += 1;
        self.bytes += (self.bytes_of)(reader);
    }

    fn subtract_size(&mut self, readers: &[W]) {
        self.len -= readers.len();
        self.bytes -= readers.iter().map(self.bytes_of).sum::<usize>();
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Whether it is time to repeat the last request.
    pub(crate) fn is_overdue(&self, tick: u64) -> bool {
        self.in_flight
            .last()
            .is_some_and(|(last, _)| tick >= last.requested_tick + self.retry_ticks)
    }

    /// Whether a reader waits for a request that has not been sent yet.
    pub(crate) fn has_new_readers(&self) -> bool {
        !self.next.is_empty()
    }

    /// Creates the next request, unless one is in flight and not overdue.
    pub(crate) fn next_request(
        &mut self,
        term: u64,
        now_ns: u64,
        tick: u64,
    ) -> Option<ReadIndexRequest> {
        if self.is_in_flight() && !self.is_overdue(tick) {
            return None;
        }
        self.counter += 1;
        let request = ReadIndexRequest {
            term,
            counter: self.counter,
            requested_ns: now_ns,
            requested_tick: tick,
        };
        self.in_flight.push((request, std::mem::take(&mut self.next)));
        if self.in_flight.len() > IN_FLIGHT_MAX {
            let (_, mut readers) = self.in_flight.remove(0);
            readers.append(&mut self.in_flight[0].1);
            self.in_flight[0].1 = readers;
        }
        Some(request)
    }

    /// Confirms the readers that arrived before the request that `context` identifies.
    /// Each then waits until both `index` and the index that `on_confirmed` returns for it are
    /// applied.
    pub(crate) fn confirm(
        &mut self,
        context: &[u8],
        index: u64,
        on_confirmed: impl Fn(&mut W, &ReadIndexRequest) -> u64,
    ) {
        let answered = self.in_flight.iter().rposition(|(it, _)| it.context() == context);
        let Some(answered) = answered else { return };
        if planted(Mutation::LateAnswerIgnored) && answered + 1 < self.in_flight.len() {
            return;
        }
        let request = self.in_flight[answered].0;
        for mut reader in self.in_flight.drain(..=answered).flat_map(|(_, readers)| readers) {
            let rests_on = on_confirmed(&mut reader, &request);
            self.confirmed.entry(index.max(rests_on)).or_default().push(reader);
        }
        // Repeats that nobody waits for must not delay the next request.
        if self.in_flight.iter().all(|(_, readers)| readers.is_empty()) {
            self.in_flight.clear();
        }
    }

    /// Removes and returns the confirmed readers that wait for an index up to `applied`.
    pub(crate) fn ready(&mut self, applied: u64) -> Vec<W> {
        if self.confirmed.first_key_value().is_none_or(|(index, _)| *index > applied) {
            return Vec::new();
        }
        let later = self.confirmed.split_off(&(applied + 1));
        let ready: Vec<W> =
            std::mem::replace(&mut self.confirmed, later).into_values().flatten().collect();
        self.subtract_size(&ready);
        ready
    }

    /// Removes and returns the readers whose deadline has passed.
    pub(crate) fn expire(&mut self, is_expired: impl Fn(&mut W) -> bool) -> Vec<W> {
        let mut expired = Vec::new();
        let in_flight = self.in_flight.iter_mut().map(|(_, readers)| readers);
        for readers in in_flight.chain([&mut self.next]).chain(self.confirmed.values_mut()) {
            expired.extend(readers.extract_if(.., |reader| is_expired(reader)));
        }
        self.confirmed.retain(|_, readers| !readers.is_empty());
        self.subtract_size(&expired);
        expired
    }

    /// Removes and returns all readers, because this replica stops leading.
    pub(crate) fn abandon(&mut self) -> Vec<W> {
        (self.len, self.bytes) = (0, 0);
        let mut all: Vec<W> = std::mem::take(&mut self.confirmed).into_values().flatten().collect();
        all.extend(self.in_flight.drain(..).flat_map(|(_, readers)| readers));
        all.append(&mut self.next);
        all
    }
}

#[cfg(test)]
mod tests;
