//! The keys of `--access-keys`, which a running node can reload.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use stator_model::sync::RwLock;

use crate::config::{AccessKeys, ConfigError, NodeConfig};

/// Log filters use the name under which this module was released.
const LOG_TARGET: &str = "stator_server_control::identity::file_keys";

/// The keys that a node accepts besides the catalog's.
pub struct FileKeys {
    /// `None` on a node that accepts all credentials. That never changes while the node runs.
    keys: Option<RwLock<Arc<AccessKeys>>>,
    has_warned: AtomicBool,
}

impl FileKeys {
    pub fn new(config: &NodeConfig) -> Self {
        let keys = Some(&config.access_keys).filter(|keys| !keys.is_empty());
        Self {
            keys: keys.map(|keys| RwLock::new(Arc::new(keys.clone()))),
            has_warned: AtomicBool::new(false),
        }
    }

    pub const fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    /// Whether `--access-keys` has a key with this id.
    pub fn has_key(&self, id: &str) -> bool {
        self.current().is_some_and(|keys| keys.get(id).is_some())
    }

    pub fn current(&self) -> Option<Arc<AccessKeys>> {
        Some(self.keys.as_ref()?.read().clone())
    }

    /// Warns once that a client uses one of these keys without TLS, and does not sign its bodies.
    pub fn warn_of_unsigned_body(&self, key: Option<&str>) {
        if !self.has_warned.swap(true, Relaxed) {
            tracing::warn!(
                target: LOG_TARGET,
                key,
                "a client does not sign the bodies of its requests: an attacker can replay them \
                 with a different body. Set --require-signed-bodies to reject such requests"
            );
        }
    }

    /// Replaces the keys.
    ///
    /// # Errors
    /// The node would change between needing keys and accepting all credentials.
    pub fn replace_keys(&self, new: AccessKeys) -> Result<(), ConfigError> {
        if self.has_keys() == new.is_empty() {
            return Err(ConfigError::text("restart the node to turn access keys on or off"));
        }
        if let Some(keys) = self.keys.as_ref().filter(|keys| **keys.read() != new) {
            new.warn_of_unusual_values();
            *keys.write() = Arc::new(new);
        }
        Ok(())
    }
}
