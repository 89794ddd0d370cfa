//! The one account of all background work (`docs/decisions/032-one-account-of-work.md`).
//!
//! ```text
//!  duties, rounds, snapshots, graphs ─┐
//!                                     ├─ facts ─▶ account ─▶ reports ─▶ status, console, metric
//!  jobs of the catalog's leader ──────┘             ▲ ▼
//!                                              stored stalls
//! ```
//!
//! - `account`: the rule that decides "stuck". It has no IO.
//! - `reports`: combines the workers of one subject, on a node and in the cluster.
//! - `run`: the task that collects the facts. `stalls`: passes stalls on to the next leader.
//!
//! [`stator_replicas::work`] defines the facts.
//!
//! # Invariants
//! - Neither readiness nor `may-stop` reads the account: a dead receiver must not stop an upgrade.

mod account;
mod reports;
mod run;
mod stalls;

pub use self::account::Account;
pub(crate) use self::reports::combine;
pub use self::run::{Accounting, JobObserver};
