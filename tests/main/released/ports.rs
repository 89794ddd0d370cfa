//! Gives a test the fixed ports that released clusters have recorded, 7600 to 7820.
//!
//! Where the system allows it, the test runs again in a network namespace of its own, so that such
//! tests run in parallel. Elsewhere they take turns.

use std::process::Command;
use std::sync::{LazyLock, MutexGuard};

use stator_model::sync::Mutex;

use crate::own_process::{is_rerun, rerun};

static PORTS: Mutex<()> = Mutex::new(());
static HAS_NAMESPACES: LazyLock<bool> =
    LazyLock::new(|| in_namespace().arg("true").output().is_ok_and(|it| it.status.success()));

/// Reserves the recorded ports until it is dropped.
pub(super) struct RecordedPorts {
    _guard: MutexGuard<'static, ()>,
}

impl RecordedPorts {
    /// Reserves the ports for the calling test. Returns `None` if the test has passed in a
    /// namespace instead, and panics if it has failed there.
    pub(super) fn take() -> Option<Self> {
        if is_rerun() || !*HAS_NAMESPACES {
            return Some(Self { _guard: PORTS.lock() });
        }
        rerun(in_namespace());
        None
    }
}

/// A command that runs its further arguments in a new network, which has only a loopback device.
fn in_namespace() -> Command {
    let mut command = Command::new("unshare");
    command.args([
        "--net",
        "--map-root-user",
        "sh",
        "-c",
        r#"ip link set lo up && exec "$@""#,
        "sh",
    ]);
    command
}
