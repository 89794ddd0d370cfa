//! Estimates the round trip to the farthest node, which short timeouts allow for (R81).
//!
//! A call also takes time on the other node, so the fastest of the last few calls counts. The
//! exchange of rosters provides calls on an idle cluster.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use stator_consensus::{NodeId, ROUND_TRIP_MAX};

use super::Peers;

/// How many calls to a node are remembered.
const CALLS_MAX: usize = 8;
/// All timeouts cover a shorter round trip than this.
const NEAR: Duration = Duration::from_millis(20);

/// The durations of the last calls to a node.
#[derive(Default)]
pub(super) struct CallTimes(VecDeque<Duration>);

impl CallTimes {
    fn record(&mut self, took: Duration) {
        self.0.truncate(CALLS_MAX - 1);
        self.0.push_front(took);
    }

    fn round_trip(&self) -> Duration {
        self.0.iter().copied().min().filter(|it| *it >= NEAR).unwrap_or_default()
    }

    fn allowance(&self) -> Duration {
        self.round_trip().min(ROUND_TRIP_MAX)
    }
}

impl Peers {
    /// The time that a timeout adds for each round trip. Zero if all nodes are near.
    pub fn round_trip_allowance(&self) -> Duration {
        Duration::from_millis(self.round_trip_ms.load(Relaxed))
    }

    /// The round trip to a node. Zero if the node is near, or has not answered yet.
    pub fn round_trip(&self, node: NodeId) -> Duration {
        self.nodes.read().get(&node).map_or(Duration::ZERO, |it| it.call_times.lock().round_trip())
    }

    /// Records the duration of an answered call, without the time to connect.
    pub(super) fn record_call_time(&self, node: NodeId, took: Duration) {
        let nodes = self.nodes.read();
        let Some(peer) = nodes.get(&node) else { return };
        peer.call_times.lock().record(took);
        // A cluster of near nodes does not pay for a pass over all of them.
        if self.round_trip_allowance().is_zero() && peer.call_times.lock().allowance().is_zero() {
            return;
        }
        let longest = nodes.values().map(|peer| peer.call_times.lock().allowance()).max();
        self.round_trip_ms.store(longest.unwrap_or_default().as_millis() as u64, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fastest_recent_call_counts() {
        let mut times = CallTimes::default();
        let mut after = |calls: usize, ms: u64| {
            (0..calls).for_each(|_| times.record(Duration::from_millis(ms)));
            times.allowance().as_millis()
        };
        assert_eq!([after(1, 5), after(CALLS_MAX - 1, 900)], [0, 0], "a near node that is busy");
        assert_eq!([after(1, 900), after(1, 80), after(1, 160)], [250, 80, 80]);
    }
}
