//! What a partition contributes to transactions. `docs/decisions/020-transactions.md` has the
//! protocol, and `replicas::transactions` runs it.
//!
//! - [`records`]: locks, commit records and tokens, as the engine stores them.
//! - [`steps`]: the requests that the evaluator answers.
//! - [`LockTable`]: the leader's copy of the locks and commit records, and its running attempts.
//! - [`tokens`]: reads the stored tokens. `token_filter` recognizes new ones.

mod lock_table;
pub mod records;
pub mod steps;
mod token_filter;
pub mod tokens;

pub use lock_table::{Claim, LockState, LockTable, NotBegun, Obstacles, Running, Waiting};
pub use records::{AttemptId, CommitRecord, Intent, Lock, Owner, Place};
pub use steps::{Action, Commit, Effect, Fate, Part, SharedToken, Step, StepOutcome, Token};
pub(in crate::partition) use token_filter::TokenFilter;

#[cfg(test)]
mod tests;
#[doc(hidden)]
pub use lock_table::{SplitPhase, SplitRun};
