//! The settings of a node, checked before anything is changed.
//!
//! `settings` declares each setting once. That gives a field of [`NodeConfig`], its default, a key
//! of a TOML file, an environment variable (`STATOR_LISTEN` sets `listen`), a flag (`--listen`), its
//! help and its row in the reference.
//!
//! The file overrides the defaults, variables override the file, and flags override variables.
//! Each is a [`Source`]; [`load`] combines them. Each type has one parser for all sources (module
//! `value`), so that a value means the same everywhere, and is refused with the same message: one
//! line with the name, the value and what is expected.
//!
//! An unknown flag or key is an error, because it is most likely misspelt. An unknown variable is
//! an error only if it is close to a setting: see `names`.
//!
//! # What is not here
//! Durations that must be the same on all nodes (tick, lease and election) are settings of the
//! cluster, not of a node (R2). Tests set them with [`NodeConfig::timing`].

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

pub use stator_storage::engine::EngineKind;

pub use self::access::CATALOG_LEASE;
pub use self::access_keys::AccessKeys;
#[cfg(feature = "server")]
#[doc(hidden)]
pub use self::access_keys::SigningKey;
#[doc(hidden)]
pub use self::connections::waiting_connections_max;
pub use self::declare::{Group, InCluster, InLocal, Setting};
#[doc(hidden)]
pub use self::effects::check_effects;
pub use self::error::ConfigError;
#[cfg(feature = "server")]
#[doc(hidden)]
pub use self::key_lines::KeyLines;
pub use self::layers::{MemoryDefaults, Source, load};
#[cfg(feature = "server")]
#[doc(hidden)]
pub use self::layers::{keys_in, outgoing_keys_in};
pub use self::memory::MemoryPlan;
pub use self::names::{check_variables, ignored_variables};
pub use self::settings::NodeConfig;
pub use self::triggers::TriggerSettings;
#[doc(hidden)]
pub use self::validate::{is_address, is_name};
pub use self::value::{
    ByteSize, Form, LogFormat, PeerAddress, ReadMode, engine_name, parse_duration,
};

mod access;
mod access_keys;
#[cfg(feature = "cli")]
mod args;
mod connections;
mod declare;
mod effects;
mod error;
#[cfg(feature = "server")]
mod file_modes;
#[cfg(feature = "server")]
mod key_lines;
mod labels;
mod layers;
mod memory;
mod names;
mod secret_files;
mod settings;
#[cfg(test)]
mod tests;
mod triggers;
mod validate;
mod value;

#[cfg(feature = "cli")]
pub use self::args::{LocalFlags, NodeFlags, ServeArgs, one_line};

/// The maximum bytes that one write takes in the log, including its keys and the entry and segment
/// overhead. An encoded item can be four times its size by DynamoDB's rules, as with a list of
/// empty strings.
const WRITE_BYTES_MAX: usize = stator_model::limits::LOGGED_WRITE_BYTES_MAX + (96 << 10);

/// The smallest size of the log's files. The largest item must fit: see `entry_bytes_max`.
#[doc(hidden)]
pub const LOG_SEGMENT_MIN: ByteSize = ByteSize::mib(8);

/// The limit on bytes of requests and entries in flight never drops below this, even with a small
/// log. It fits several writes of the maximum size.
const IN_FLIGHT_BYTES_MIN: usize = 6 << 20;

/// The default of `scrub_rate`, which a node raises with its data (R80).
const GROWING_SCRUB_RATE: ByteSize = ByteSize::mib(1);

impl NodeConfig {
    /// Whether `scrub_rate` is only the lowest rate, rather than a limit.
    #[doc(hidden)]
    pub fn scrub_rate_grows(&self) -> bool {
        self.scrub_rate == GROWING_SCRUB_RATE
    }

    /// Returns the configured address that overrides the one that `node` advertises, if any.
    #[doc(hidden)]
    pub fn peer_address(&self, node: u64) -> Option<&str> {
        let given = self.peer_address.iter().find(|given| given.node == node);
        given.map(|given| given.address.as_str())
    }

    /// Returns the address that others connect to: `advertise` if it is set, and otherwise the
    /// bound address, `listening`. For a node that listens on all interfaces, that is its loopback
    /// address.
    #[must_use]
    pub fn advertised(&self, mut listening: SocketAddr) -> String {
        match listening.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => listening.set_ip(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => listening.set_ip(Ipv6Addr::LOCALHOST.into()),
            _ => {}
        }
        self.advertise.clone().unwrap_or_else(|| listening.to_string())
    }

    /// Whether the node does not know the address at which other machines reach it. Only a single
    /// node may run so.
    #[doc(hidden)]
    pub fn lacks_address(&self) -> bool {
        self.advertise.is_none() && self.listen.ip().is_unspecified()
    }

    /// The error for a node that lacks its address, and is not alone.
    #[doc(hidden)]
    pub fn needs_advertise(&self) -> ConfigError {
        let why =
            "other nodes cannot connect to this address; set advertise to one that they can reach";
        ConfigError::new("listen", self.listen, why)
    }

    /// The timing and limits of Raft groups, according to [`NodeConfig::reads`],
    /// [`NodeConfig::memory_plan`] and [`NodeConfig::log_budget`].
    #[must_use]
    pub fn consensus(&self) -> stator_consensus::Config {
        let trusts_clock = self.reads == ReadMode::Lease;
        let within = self.memory_plan().consensus(self.timing);
        stator_consensus::Config { trusts_clock, entry_bytes_max: self.entry_bytes_max(), ..within }
            .within_log(self.log_budget.bytes(), IN_FLIGHT_BYTES_MIN)
    }

    /// Returns the byte limit for the requests in one entry. An entry must fit into every node's
    /// log, so it may take a quarter of the smallest allowed segment. `WRITE_BYTES_MAX` is
    /// subtracted, because the last request can exceed its estimate by that much.
    #[doc(hidden)]
    pub fn entry_bytes_max(&self) -> usize {
        let quarter = usize::try_from(LOG_SEGMENT_MIN.bytes() / 4).unwrap_or(usize::MAX);
        self.timing.entry_bytes_max.min(quarter.saturating_sub(WRITE_BYTES_MAX))
    }

    /// How the memory is split.
    #[must_use]
    pub fn memory_plan(&self) -> MemoryPlan {
        MemoryPlan::new(self.memory.bytes(), self.log_segment.bytes())
    }
}
