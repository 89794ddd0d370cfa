//! Limits how many snapshots a node sends at the same time.
//!
//! A snapshot needs a permit, called a turn. A slow receiver could block others for hours, so a
//! slow snapshot gives up its turn and queues again if others are waiting. Fast snapshots keep
//! their turn to the end. Attempts that fail count as slowness.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// A receiver is slow if it takes at least this long per frame on average.
const FRAME_TIME: Duration = Duration::from_secs(1);

/// Limits how many snapshots are sent at the same time.
pub struct Turns {
    free: Semaphore,
    /// How many snapshots are waiting for a permit.
    waiting: AtomicUsize,
    slow_max: Duration,
}

impl Turns {
    pub fn new(count: usize, slow_max: Duration) -> Self {
        Self { free: Semaphore::new(count), waiting: AtomicUsize::new(0), slow_max }
    }

    /// Creates the `Turn` of a new snapshot. It holds no permit until `Turn::take` succeeds.
    pub const fn turn(&self) -> Turn<'_> {
        Turn { turns: self, held: None, frames: 0, stalled: Duration::ZERO }
    }
}

/// A snapshot's permit to send, if it holds one, and how fast its receiver has been since it got
/// the permit.
pub struct Turn<'a> {
    turns: &'a Turns,
    pub held: Option<SemaphorePermit<'a>>,
    /// How many frames the receiver has accepted since the snapshot got its permit.
    pub frames: u32,
    /// The total time spent waiting for the receiver since the snapshot got its permit.
    pub stalled: Duration,
}

impl Turn<'_> {
    /// Waits up to `wait_max` for a permit to send, unless the snapshot already holds one.
    pub async fn take(&mut self, wait_max: Duration) -> Result<(), String> {
        if self.held.is_some() {
            return Ok(());
        }
        let _waiting = Waiting::among(&self.turns.waiting);
        let held = timeout(wait_max, self.turns.free.acquire()).await;
        let held = held.map_err(|_| "timed out waiting for other snapshot transfers")?;
        self.held = Some(held.map_err(|_| "the node is stopping")?);
        (self.frames, self.stalled) = (0, Duration::ZERO);
        Ok(())
    }

    /// Records how long the receiver took to accept a frame.
    pub(super) fn taken(&mut self, stalled: Duration) {
        self.frames = self.frames.saturating_add(1);
        self.stalled += stalled;
    }

    /// Records the duration of an attempt without progress. Returns whether that ends the turn.
    pub(super) fn record_failure(&mut self, took: Duration) -> bool {
        self.stalled += took;
        self.held.is_some() && self.is_given_up()
    }

    /// Gives up the turn if the receiver is slow and others wait. Returns whether it did.
    pub(super) fn is_given_up(&mut self) -> bool {
        let is_slow = self.stalled >= self.turns.slow_max.max(FRAME_TIME * self.frames);
        let is_over = is_slow && self.turns.waiting.load(Ordering::Relaxed) > 0;
        if is_over {
            self.held = None;
        }
        is_over
    }
}

/// Counts a waiting snapshot until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn among(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_fast_receiver_keeps_its_turn() {
        let turns = Turns::new(1, Duration::from_secs(60));
        let mut turn = turns.turn();
        turn.take(Duration::from_secs(1)).await.expect("the turn should be free");
        let _waiting = Waiting::among(&turns.waiting);
        for _ in 0..1000 {
            turn.taken(FRAME_TIME - Duration::from_millis(1));
            assert!(!turn.is_given_up(), "after {} frames", turn.frames);
        }
        turn.taken(FRAME_TIME * 2);
        assert!(turn.is_given_up() && turn.held.is_none());
    }
}
