//! Runs a test again in a process of its own, where no other test shares its global state.

use std::process::Command;

use stator_test_support::process::{PATIENCE, finish_within};

/// Set in a process that [`rerun`] has started.
const IS_RERUN: &str = "STATOR_TEST_IS_RERUN";

/// Whether the calling test has this process to itself.
pub(crate) fn is_rerun() -> bool {
    std::env::var_os(IS_RERUN).is_some()
}

/// Runs the calling test in a new process, and panics if it fails there. `wrapper` is a command
/// that runs its further arguments, such as `env`.
pub(crate) fn rerun(mut wrapper: Command) {
    let thread = std::thread::current();
    let test = thread.name().expect("a test's thread has its name");
    wrapper.arg(std::env::current_exe().expect("a path"));
    wrapper.args(["--include-ignored", "--exact", test]).env(IS_RERUN, "1");
    let ended = finish_within(10 * PATIENCE, wrapper, "");
    assert!(ended.out.contains("ok. 1 passed"), "{}{}", ended.out, ended.err);
}
