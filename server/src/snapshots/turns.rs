//! Limits how many snapshots a node sends at the same time.
//!
//! A slow receiver could block others for hours. So while other transfers wait, a slow one gives up its turn and continues with the next one. Fast transfers keep their
//! turn to the end.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// A receiver that takes longer for a frame on average is slow.
const FRAME_TIME: Duration = Duration::from_secs(1);

/// Limits how many transfers run at the same time.
pub(super) struct Turns {
    free: Semaphore,
    /// How many transfers wait for one.
    waiting: AtomicUsize,
    slow_max: Duration,
}

impl Turns {
    pub(super) fn new(count: usize, slow_max: Duration) -> Self {
        Self { free: Semaphore::new(count), waiting: AtomicUsize::new(0), slow_max }
    }

    /// Creates the turn of a transfer. It has to wait for it.
    pub(super) const fn turn(&self) -> Turn<'_> {
        Turn { turns: self, held: None, frames: 0, stalled: Duration::ZERO }
    }
}

/// The turn of a transfer.
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    pub(super) held: Option<SemaphorePermit<'a>>,
    /// How many frames the receiver has accepted in this turn, and how long that took.
    pub(super) frames: u32,
    pub(super) stalled: Duration,
}

impl Turn<'_> {
    /// Waits for the turn, unless the transfer has it.
    pub(super) async fn take(&mut self, wait_max: Duration) -> Result<(), String> {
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

/// Counts a waiting transfer until it is dropped.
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
