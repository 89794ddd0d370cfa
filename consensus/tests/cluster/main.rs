//! Hosts of a few nodes in one thread, with virtual time and with a toy state machine, log, engine
//! and network.
//!
//! - `toy`: the state machine. `disk`: a log that syncs late and loses records that are not synced.
//! - `node`: a host and its shell. `world`: the nodes, the network and the schedule. `history`:
//!   what clients observed, and whether it is linearizable.
//! - `helpers`: steps that the tests share.
//! - `requests`, `failures`, `replica_faults`, `transfers`, `limits`, `snapshots`, `log_space`,
//!   `sleeping`, `busy`, `crowded`, `hostile`, `configurations`, `member_changes`, `random`,
//!   `splits`, `distance`, `golden`: the tests.

mod busy;
mod configurations;
mod crowded;
mod disk;
mod distance;
mod failures;
mod full_log;
mod golden;
mod helpers;
mod history;
mod hostile;
mod limits;
mod log_space;
mod member_changes;
mod node;
mod random;
mod replica_faults;
mod requests;
mod sleeping;
mod snapshots;
mod splits;
mod toy;
mod transfers;
mod world;
