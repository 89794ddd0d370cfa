//! End-to-end tests of the embedded database, of nodes, and of the program as users run it.
//!
//! Programs use free ports and directories of their own. Tests wait for conditions with a timeout,
//! and only end processes that they started.

mod api;
#[cfg(feature = "cli")]
mod backups;
#[cfg(feature = "cli")]
mod bench;
#[cfg(feature = "cli")]
mod cache_and_failover;
mod catalog;
mod checkout;
#[cfg(feature = "cli")]
mod cli;
#[cfg(feature = "cli")]
mod cluster;
#[cfg(feature = "cli")]
mod cluster_settings;
#[cfg(feature = "cli")]
mod cluster_zones;
#[cfg(feature = "cli")]
mod console;
mod consumer;
#[cfg(feature = "cli")]
mod copy;
mod embedded;
#[cfg(feature = "cli")]
mod endpoint;
#[cfg(feature = "cli")]
mod etcd;
#[cfg(feature = "cli")]
mod faults;
#[cfg(feature = "cli")]
mod first_command;
#[cfg(feature = "cli")]
mod fuzz;
#[cfg(feature = "cli")]
mod golden;
#[cfg(feature = "cli")]
mod health;
#[cfg(feature = "cli")]
mod held_format;
mod in_process;
#[cfg(feature = "cli")]
mod joining;
#[cfg(feature = "cli")]
mod kills;
#[cfg(feature = "cli")]
mod largest_counts;
#[cfg(feature = "cli")]
mod local;
#[cfg(feature = "cli")]
mod local_data;
mod local_databases;
#[cfg(feature = "cli")]
mod local_faults;
#[cfg(feature = "cli")]
mod local_init;
#[cfg(feature = "cli")]
mod logs;
#[cfg(feature = "cli")]
mod lost_nodes;
#[cfg(feature = "cli")]
mod manual;
#[cfg(feature = "cli")]
mod nodes;
#[cfg(feature = "cli")]
mod own_process;
#[cfg(feature = "cli")]
mod placement;
#[cfg(feature = "cli")]
mod pods;
mod recommend;
#[cfg(feature = "cli")]
mod reference;
mod regions;
#[cfg(feature = "cli")]
mod released;
#[cfg(feature = "cli")]
mod retries;
#[cfg(feature = "cli")]
mod security;
#[cfg(feature = "cli")]
mod server;
mod soak_growth;
mod split_shards;
#[cfg(feature = "cli")]
mod splits;
#[cfg(feature = "cli")]
mod stuck_work;
#[cfg(feature = "cli")]
mod traces;
#[cfg(feature = "cli")]
mod triggers;
#[cfg(feature = "cli")]
mod unoptimized;
#[cfg(feature = "cli")]
mod vector_settings;
