//! Ends the process at a step of a transaction that it coordinates.
//!
//! A test asks for a crash by creating a *trigger* beside the fault file. The node that reaches the
//! step deletes the trigger and exits with code 86. So if several nodes have their fault files in
//! one directory, exactly one of them crashes.
//!
//! | trigger | state of the transaction |
//! |---|---|
//! | `crash-after-prepares` | the other partitions hold locks, and the home has not committed |
//! | `crash-after-commit` | the home has committed, and has neither answered nor sent a finish |
//! | `crash-amid-finishes` | one partition has finished, and others may still hold locks |

use std::path::PathBuf;
use std::time::Duration;

use super::Faults;

const EXIT_CODE: i32 = 86;

const AMID_FINISHES: &str = "crash-amid-finishes";

impl Faults {
    /// Call this before the commit of an attempt that has locked items in other partitions.
    pub fn before_commit(&self) {
        self.crash_on("crash-after-prepares");
    }

    /// Call this after such a commit has succeeded.
    pub fn after_commit(&self) {
        self.crash_on("crash-after-commit");
    }

    /// How long to hold back the finish for a hash. All finishes are sent at once, so a crash can
    /// only come between them if some are late.
    pub fn finish_delay(&self, hash: u64) -> Option<Duration> {
        let is_late = hash.is_multiple_of(2) && self.trigger(AMID_FINISHES)?.exists();
        is_late.then_some(Duration::from_millis(500))
    }

    /// Call this after a partition has finished a committed attempt.
    pub fn after_finish(&self) {
        self.crash_on(AMID_FINISHES);
    }

    fn trigger(&self, name: &str) -> Option<PathBuf> {
        Some(self.0.as_ref()?.file.with_file_name(name))
    }

    fn crash_on(&self, name: &str) {
        if self.trigger(name).is_some_and(|trigger| std::fs::remove_file(trigger).is_ok()) {
            std::process::exit(EXIT_CODE);
        }
    }
}
