//! The keys that a running node accepts, and what it does about unsigned bodies.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use stator_model::sync::RwLock;
use stator_server_data::config::{AccessKeys, ConfigError, NodeConfig};
use stator_server_data::metrics::Metrics;

use super::{Denial, Form, Opened, open};
use crate::request_head::RequestHead;

/// Verifies the requests of one node.
pub struct Verifier {
    /// `None` on a node that accepts all credentials. That never changes while the node runs.
    keys: Option<RwLock<Arc<AccessKeys>>>,
    requires_signed_bodies: bool,
    has_warned: AtomicBool,
    metrics: Arc<Metrics>,
}

impl Verifier {
    pub fn new(config: &NodeConfig, metrics: Arc<Metrics>) -> Self {
        let keys = Some(&config.access_keys).filter(|keys| !keys.is_empty());
        Self {
            keys: keys.map(|keys| RwLock::new(Arc::new(keys.clone()))),
            requires_signed_bodies: config.require_signed_bodies,
            has_warned: AtomicBool::new(false),
            metrics,
        }
    }

    pub const fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    /// Whether `--access-keys` has a key with this id.
    pub fn has_key(&self, id: &str) -> bool {
        self.current().is_some_and(|keys| keys.get(id).is_some())
    }

    fn current(&self) -> Option<Arc<AccessKeys>> {
        Some(self.keys.as_ref()?.read().clone())
    }

    /// Verifies a request with `key`, which is the catalog's, or else with those of the file.
    ///
    /// # Errors
    /// Those of [`open`], or the body is not signed although it must be.
    pub fn open(
        &self,
        (key, is_encrypted): (Option<&AccessKeys>, bool),
        head: &RequestHead<'_>,
        body: &[u8],
        now_ms: u64,
    ) -> Result<Opened, Denial> {
        let opened = match (key, self.current()) {
            (Some(key), _) => open(key, head, body, now_ms)?,
            (None, Some(keys)) => open(&keys, head, body, now_ms)?,
            (None, None) => return open(&AccessKeys::default(), head, body, now_ms),
        };
        if matches!(Form::of(head), Form::Unsigned | Form::UnsignedChunks) {
            self.metrics.unsigned_body();
            if self.requires_signed_bodies || key.is_some() && !is_encrypted {
                let message = "The signature must cover the body of the request.";
                return Err(Denial::invalid(message.to_owned()));
            }
            if !is_encrypted && !self.has_warned.swap(true, Relaxed) {
                tracing::warn!(
                    key = opened.key.as_deref(),
                    "a client does not sign the bodies of its requests: an attacker can replay them \
                     with a different body. Set --require-signed-bodies to reject such requests"
                );
            }
        }
        Ok(opened)
    }

    /// Replaces the keys.
    ///
    /// # Errors
    /// The node would change between needing keys and accepting all credentials.
    pub fn replace_keys(&self, new: AccessKeys) -> Result<(), ConfigError> {
        if self.has_keys() == new.is_empty() {
            return Err(ConfigError::text("restart the node to turn access keys on or off"));
        }
        if let Some(keys) = &self.keys {
            new.warn_of_unusual_values();
            *keys.write() = Arc::new(new);
        }
        Ok(())
    }
}
