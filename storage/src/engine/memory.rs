//! The engine in memory: for tests, for the simulator, and for a database that need not outlive its
//! process.
//!
//! It is an ordered map behind a lock. A snapshot shares the map. A later write copies only the
//! list of leaves and the leaf that it changes, so a snapshot is cheap and never blocks anybody.
//!
//! It can simulate the faults of a real engine:
//! - two *modes*, [`MemoryEngine::new`] with snapshots, and [`MemoryEngine::without_snapshots`]
//!   (R23). In both modes, a plain scan takes the lock again for every key. So it may see half of a
//!   batch that is written meanwhile, even by the visitor itself: callers must not rely on more
//!   than [`Isolation`] says;
//! - a *crash* that loses the newest batches since the last flush, see [`MemoryEngine::crash`];
//! - *failing writes*, until the engine is reopened, see [`MemoryEngine::fail_next_write`].
//!
//! The caller provides all random numbers. An engine that can crash keeps the values that were
//! overwritten since the last flush; one from [`MemoryEngine::volatile`] does not.

mod map;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use stator_model::sync::RwLock;

use self::map::Map;
use super::{
    Batch, Bounds, Change, Direction, Engine, EngineSize, Isolation, KeyRange, Reader, Visitor,
    bounds, check,
};
use crate::error::{Error, Result};

/// The old values of the keys that a batch has changed, in the order of the changes.
type Undo = Vec<(Bytes, Option<Bytes>)>;

/// The engine in memory.
#[derive(Debug)]
pub struct MemoryEngine {
    state: RwLock<State>,
    snapshots: bool,
    /// Whether `State::undo` is kept.
    crashes: bool,
}

#[derive(Debug, Default)]
struct State {
    map: Arc<Map>,
    /// Bytes of all keys and values.
    bytes: u64,
    /// One entry for each batch since the last flush, the newest last.
    undo: Vec<Undo>,
    fault: Option<Fault>,
    /// The error of failing flushes, and the random number that decides how many batches the next
    /// reopening loses.
    flush_fault: Option<(Error, u64)>,
}

#[derive(Debug)]
struct Fault {
    error: Error,
    draw: u64,
    /// Whether this fault has already made a write fail.
    has_triggered: bool,
}

impl Default for MemoryEngine {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryEngine {
    /// An empty engine with snapshots, which can crash.
    #[must_use]
    pub fn new() -> Self {
        Self { state: RwLock::default(), snapshots: true, crashes: true }
    }

    /// An empty engine without snapshots, which can crash. It has the same isolation as `sled`.
    #[must_use]
    pub fn without_snapshots() -> Self {
        Self { snapshots: false, ..Self::new() }
    }

    /// An empty engine with snapshots, which cannot crash and keeps nothing to undo batches.
    #[must_use]
    pub fn volatile() -> Self {
        Self { crashes: false, ..Self::new() }
    }

    /// Crashes and restarts: loses the newest `draw % (unflushed batches + 1)` batches, so that
    /// `draw` can be any random number. This also ends an injected fault. Returns the number of
    /// lost batches.
    pub fn crash(&self, draw: u64) -> usize {
        self.state.write().crash(draw)
    }

    /// How many batches a crash can lose now.
    #[must_use]
    pub fn unflushed(&self) -> usize {
        self.state.read().undo.len()
    }

    /// How many snapshots of the current data are open.
    #[cfg(test)]
    pub(crate) fn open_snapshots(&self) -> usize {
        Arc::strong_count(&self.state.read().map) - 1
    }

    /// Makes the next write fail with `error`, and every later write and flush until the engine is
    /// reopened. Reopening then loses batches like [`MemoryEngine::crash`] with `draw`.
    pub fn fail_next_write(&self, error: Error, draw: u64) {
        self.state.write().fault = Some(Fault { error, draw, has_triggered: false });
    }

    /// Makes flushes fail with `error` until the engine is reopened, as on a full disk. Writes
    /// still succeed. Reopening loses batches as [`MemoryEngine::crash`] does with `draw`.
    pub fn fail_flushes(&self, error: Error, draw: u64) {
        self.state.write().flush_fault = Some((error, draw));
    }
}

impl State {
    fn apply(&mut self, batch: &Batch, keep_undo: bool) {
        let map = Arc::make_mut(&mut self.map);
        let mut undo = Undo::new();
        for change in &batch.changes {
            let (key, before) = match change {
                Change::Put(key, value) => {
                    self.bytes += (key.len() + value.len()) as u64;
                    (key, map.insert(key.clone(), value.clone()))
                }
                Change::Delete(key) => (key, map.remove(key)),
            };
            self.bytes -= before.as_ref().map_or(0, |value| key.len() + value.len()) as u64;
            if keep_undo {
                undo.push((key.clone(), before));
            }
        }
        if keep_undo {
            self.undo.push(undo);
        }
    }

    fn crash(&mut self, draw: u64) -> usize {
        // The cast is safe, because the remainder is at most `undo.len()`.
        let lost = (draw % (self.undo.len() as u64 + 1)) as usize;
        for _ in 0..lost {
            let mut before = Batch::default();
            // Undoes the newest change first, so that a key that was changed twice gets its
            // original value.
            for (key, value) in self.undo.pop().unwrap_or_default().into_iter().rev() {
                before.changes.push(match value {
                    Some(value) => Change::Put(key, value),
                    None => Change::Delete(key),
                });
            }
            self.apply(&before, false);
        }
        // The surviving batches count as durable, so a later crash cannot lose them.
        self.undo.clear();
        (self.fault, self.flush_fault) = (None, None);
        lost
    }

    fn check(&self) -> Result<()> {
        match &self.fault {
            Some(fault) if fault.has_triggered => Err(fault.error.clone()),
            _ => Ok(()),
        }
    }
}

impl Reader for MemoryEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.state.read().map.get(key).cloned())
    }

    fn scan(&self, range: &KeyRange, direction: Direction, visit: &mut Visitor<'_>) -> Result<()> {
        scan(range, direction, visit, |bounds| self.state.read().map.next(bounds, direction))
    }
}

impl Engine for MemoryEngine {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        check(batch)?;
        let mut state = self.state.write();
        if let Some(fault) = &mut state.fault {
            fault.has_triggered = true;
            return Err(fault.error.clone());
        }
        state.apply(batch, self.crashes);
        Ok(())
    }

    fn has_room(&self) -> bool {
        true
    }

    fn flush(&self) -> Result<()> {
        let mut state = self.state.write();
        state.check()?;
        if let Some((error, _)) = &state.flush_fault {
            return Err(error.clone());
        }
        state.undo.clear();
        Ok(())
    }

    fn snapshot(&self) -> Option<Box<dyn Reader>> {
        self.snapshots.then(|| {
            let map = Arc::clone(&self.state.read().map);
            Box::new(Snapshot(map)) as Box<dyn Reader>
        })
    }

    fn isolation(&self) -> Isolation {
        if self.snapshots { Isolation::Snapshots } else { Isolation::Gets }
    }

    fn size(&self) -> EngineSize {
        EngineSize { buffer_bytes: self.state.read().bytes, ..EngineSize::default() }
    }

    fn reopen(&self) -> Result<()> {
        let mut state = self.state.write();
        let write_draw =
            state.fault.as_ref().filter(|fault| fault.has_triggered).map(|fault| fault.draw);
        let draw = write_draw.or(state.flush_fault.as_ref().map(|(_, draw)| *draw));
        if let Some(draw) = draw {
            state.crash(draw);
        }
        Ok(())
    }
}

/// The map as it was when the snapshot was taken.
struct Snapshot(Arc<Map>);

impl Reader for Snapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, range: &KeyRange, direction: Direction, visit: &mut Visitor<'_>) -> Result<()> {
        scan(range, direction, visit, |bounds| self.0.next(bounds, direction))
    }
}

/// Visits a range one key at a time. `next` finds each key.
fn scan(
    range: &KeyRange,
    direction: Direction,
    visit: &mut Visitor<'_>,
    next: impl Fn(Bounds<'_>) -> Option<(Bytes, Bytes)>,
) -> Result<()> {
    let Some((start, end)) = bounds(range) else { return Ok(()) };
    let mut last: Option<Bytes> = None;
    loop {
        let rest = match (&last, direction) {
            (None, _) => (start, end),
            (Some(last), Direction::Forward) => (Bound::Excluded(last.as_ref()), end),
            (Some(last), Direction::Backward) => (start, Bound::Excluded(last.as_ref())),
        };
        let Some((key, value)) = next(rest) else { return Ok(()) };
        last = Some(key.clone());
        if visit(key, value)?.is_break() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests;
