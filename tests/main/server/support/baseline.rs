//! Checks that a node neither leaks resources nor panics during a test.

use std::sync::Once;

use stator_model::sync::Mutex;
use stator_server::Node;
use stator_test_support::wait::Wait;
use tokio::runtime::{Handle, Id};

use crate::in_process::{Cluster, TEST_TIMEOUT};

/// The panics of all tests, each with its runtime and its message. A node's own threads have no
/// runtime, so their panics count for every running test.
static PANICS: Mutex<Vec<(Option<Id>, String)>> = Mutex::new(Vec::new());

/// Installs a hook that records panics on the threads of nodes and of tokio.
fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let former = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let name = std::thread::current().name().unwrap_or_default().to_owned();
            let runtime = Handle::try_current().ok().map(|runtime| runtime.id());
            if runtime.is_some() || name.starts_with("stator-") {
                PANICS.lock().push((runtime, format!("{name} {info}")));
            }
            former(info);
        }));
    });
}

/// The value of a metric that has no labels.
pub(crate) fn metric(node: &Node, name: &str) -> u64 {
    let text = node.metrics().encode();
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {name} in\n{text}")).parse().expect("a number")
}

/// A node's resource usage at the start of a test.
pub(crate) struct Baseline {
    panics: usize,
    tasks: usize,
    gauges: Vec<u64>,
}

const GAUGES: [&str; 3] =
    ["stator_connections", "stator_requests_in_flight", "stator_reading_bytes"];

fn gauges(node: &Node) -> Vec<u64> {
    GAUGES.iter().map(|name| metric(node, name)).collect()
}

fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

impl Baseline {
    pub(crate) fn of(node: &Node) -> Self {
        record_panics();
        let panics = PANICS.lock().len();
        Self { panics, tasks: tasks(), gauges: gauges(node) }
    }

    /// Like [`Baseline::of`] for a node of three, once all have opened their connections to each
    /// other: a stream, a lane and one for calls.
    pub(crate) async fn of_connected(cluster: &Cluster, node: &Node) -> Self {
        let wait = Wait::at_most(TEST_TIMEOUT);
        let connections = || [0, 1, 2].map(|number| metric(&cluster.node(number), GAUGES[0]));
        while connections().iter().any(|count| *count < 2 * 3) {
            wait.again(format!("connections: {:?}", connections())).await;
        }
        Self::of(node)
    }

    /// Waits until usage is back at the baseline. Asserts that nothing panicked and that the node
    /// is ready.
    pub(crate) async fn assert_restored(&self, node: &Node) {
        let wait = Wait::at_most(TEST_TIMEOUT);
        loop {
            let (gauges, tasks) = (gauges(node), tasks());
            let is_less = gauges.iter().zip(&self.gauges).all(|(now, before)| now <= before);
            // Allow for a few short-lived background tasks.
            if is_less && tasks <= self.tasks + 4 {
                break;
            }
            let before = (&self.gauges, self.tasks);
            wait.again(format!("{GAUGES:?} {gauges:?} {tasks} before {before:?}")).await;
        }
        let mut panics = PANICS.lock()[self.panics..].to_vec();
        panics.retain(|(runtime, _)| runtime.is_none_or(|id| id == Handle::current().id()));
        assert!(panics.is_empty(), "{panics:?}");
        // A node that has not heard its peers for a moment compares its followers again.
        node.wait_ready(TEST_TIMEOUT).await.expect("ready");
    }
}

/// A deterministic random number generator (xorshift).
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    pub(crate) fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| self.next().to_le_bytes()[3]).collect()
    }
}
