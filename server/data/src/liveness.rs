//! When each other node was last heard.
//!
//! A node is heard when it answers a call, and with each message on its stream. Followers send
//! little by themselves, so silence alone does not make a node suspect: it must also leave a call
//! unanswered.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_consensus::NodeId;
use stator_model::sync::Mutex;
use stator_proto::v1::Liveness;

/// A node that has missed a call is reported as dead after this much silence, which is long enough
/// for several elections.
const DEAD_AFTER: Duration = Duration::from_secs(10);
/// A node that was silent for this long cannot be reached: connected nodes send a message each
/// second.
pub const UNREACHABLE_AFTER: Duration = Duration::from_millis(2500);
/// A message counts as recent for this long, which exceeds the pauses between a request's attempts.
const RECENT_MS: u64 = 100;

/// When this node last heard the others. All times are from the node's monotonic clock, in
/// nanoseconds.
#[derive(Debug)]
pub struct NodeLiveness {
    started_ns: u64,
    nodes: Mutex<BTreeMap<NodeId, LastContact>>,
}

#[derive(Clone, Copy, Debug)]
struct LastContact {
    heard_ns: u64,
    /// Whether the node has left a call unanswered since `heard_ns`.
    has_missed_call: bool,
}

impl NodeLiveness {
    pub fn new(started_ns: u64) -> Self {
        Self { started_ns, nodes: Mutex::default() }
    }

    /// Records a message or an answer from a node.
    pub fn record_contact(&self, node: NodeId, now_ns: u64) {
        self.nodes.lock().insert(node, LastContact { heard_ns: now_ns, has_missed_call: false });
    }

    /// Records that a node did not answer a call in time.
    pub fn record_missed_call(&self, node: NodeId) {
        let never = LastContact { heard_ns: self.started_ns, has_missed_call: false };
        self.nodes.lock().entry(node).or_insert(never).has_missed_call = true;
    }

    /// The state of a node, and for how many milliseconds it has been silent. For a node that was
    /// never heard, the silence counts from the start of this node.
    pub fn of(&self, node: NodeId, now_ns: u64) -> (Liveness, u64) {
        let nodes = self.nodes.lock();
        let Some(last) = nodes.get(&node) else {
            return (Liveness::Unspecified, ms(self.started_ns, now_ns));
        };
        let silent_ms = ms(last.heard_ns, now_ns);
        let liveness = match last.has_missed_call {
            false => Liveness::Alive,
            true if u128::from(silent_ms) < DEAD_AFTER.as_millis() => Liveness::Suspect,
            true => Liveness::Dead,
        };
        (liveness, silent_ms)
    }

    /// Whether a node has just sent something, so that it is neither paused nor cut off.
    pub fn was_just_heard(&self, node: NodeId, now_ns: u64) -> bool {
        self.of(node, now_ns).1 < RECENT_MS
    }

    /// Whether a node has been silent for so long that it cannot be reached.
    pub fn is_unreachable(&self, node: NodeId, now_ns: u64) -> bool {
        let (_, silent_ms) = self.of(node, now_ns);
        u128::from(silent_ms) >= UNREACHABLE_AFTER.as_millis()
    }
}

const fn ms(from_ns: u64, to_ns: u64) -> u64 {
    to_ns.saturating_sub(from_ns) / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);

    const fn at(ms: u64) -> u64 {
        ms * 1_000_000
    }

    #[test]
    fn a_node_that_does_not_answer_is_suspect_and_then_dead() {
        let liveness = NodeLiveness::new(at(100));
        assert_eq!(liveness.of(NODE, at(150)), (Liveness::Unspecified, 50), "never heard");
        liveness.record_contact(NODE, at(200));
        assert_eq!(liveness.of(NODE, at(200)), (Liveness::Alive, 0));
        assert_eq!(liveness.of(NODE, at(100_000)), (Liveness::Alive, 99_800), "it was not called");
        liveness.record_contact(NODE, at(101_000));
        liveness.record_missed_call(NODE);
        assert_eq!(liveness.of(NODE, at(101_007)), (Liveness::Suspect, 7));
        liveness.record_missed_call(NODE);
        assert_eq!(liveness.of(NODE, at(110_999)), (Liveness::Suspect, 9_999));
        assert_eq!(liveness.of(NODE, at(111_000)), (Liveness::Dead, 10_000));
        liveness.record_contact(NODE, at(112_000));
        assert_eq!(liveness.of(NODE, at(112_007)), (Liveness::Alive, 7));
    }

    #[test]
    fn the_silence_of_a_node_that_was_never_heard_counts_from_the_start() {
        let liveness = NodeLiveness::new(at(100));
        liveness.record_missed_call(NODE);
        assert_eq!(liveness.of(NODE, at(1_100)), (Liveness::Suspect, 1_000));
        assert_eq!(liveness.of(NODE, at(11_100)), (Liveness::Dead, 11_000));
        assert!(
            !liveness.is_unreachable(NODE, at(2_599)) && liveness.is_unreachable(NODE, at(2_600))
        );
    }
}
