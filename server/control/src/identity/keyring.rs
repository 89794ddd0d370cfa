//! The keys of the catalog, as this node has last read them.

use std::collections::HashMap;
use std::sync::Arc;

use stator_catalog::security::KeyRecord;
use stator_model::policy::Rules;
use stator_model::sync::RwLock;
use stator_proto::policy::iam;
use stator_server_data::clock::Clock;
use stator_server_data::config::AccessKeys;
use stator_server_data::context::{Identity, KeyName};
use stator_tls::ClusterSecret;

/// One id of an access key. A rotated key has two for a while.
pub struct Key {
    pub name: Arc<KeyName>,
    pub(crate) policy: Arc<Rules>,
    /// The most requests per second, or 0.
    pub(crate) rate: u32,
    /// The id with its secret, for the check of signatures.
    pub signing: AccessKeys,
    /// The revision since which this node knows that the key was never disabled.
    pub enabled_since: u64,
    revision: u64,
    is_enabled: bool,
    ends_ms: Option<u64>,
}

impl Key {
    pub fn identity(&self) -> Identity {
        Identity::Key(self.name.clone())
    }

    pub(super) fn is_valid(&self, clock: &dyn Clock) -> bool {
        self.is_enabled && self.ends_ms.is_none_or(|ends_ms| clock.wall_ms() < ends_ms)
    }

    pub(super) fn has_secret(&self, secret: &str) -> bool {
        self.signing
            .get(&self.name.id)
            .is_some_and(|own| stator_tls::are_equal(&own.secret, secret))
    }
}

/// The keys by their ids.
#[derive(Default)]
pub(super) struct Keyring {
    /// `None` until the catalog was read.
    keys: RwLock<Option<HashMap<String, Arc<Key>>>>,
    /// The version of the keys. Locked while they are read, so that older keys never replace newer
    /// ones.
    pub(super) version: tokio::sync::Mutex<Option<u64>>,
}

impl Keyring {
    pub(super) fn is_loaded(&self) -> bool {
        self.keys.read().is_some()
    }

    pub(super) fn get(&self, id: &str) -> Option<Arc<Key>> {
        self.keys.read().as_ref()?.get(id).cloned()
    }

    pub(super) fn replace(&self, records: &[KeyRecord], secret: &ClusterSecret) {
        let mut keys = HashMap::new();
        for record in records {
            // A newer version may have stored a policy that this one cannot evaluate.
            let policy = iam::parse_stored(&record.policy).unwrap_or_else(|error| {
                tracing::error!(key = record.name, %error, "the key allows nothing on this node");
                Rules::default()
            });
            let policy = Arc::new(policy);
            let previous = record.previous.iter().map(|(id, ends_ms)| (id, Some(*ends_ms)));
            for (id, ends_ms) in previous.chain([(&record.access_key_id, None)]) {
                // A revision that this node has missed may have disabled the key.
                let old = self
                    .get(id)
                    .filter(|old| old.is_enabled && record.revision.abs_diff(old.revision) <= 1);
                let key = Key {
                    enabled_since: old.map_or(record.revision, |old| old.enabled_since),
                    revision: record.revision,
                    name: Arc::new(KeyName { name: record.name.clone(), id: id.clone() }),
                    policy: policy.clone(),
                    rate: record.rate,
                    signing: AccessKeys::one(id.clone(), secret.secret_of(id)),
                    is_enabled: record.is_enabled,
                    ends_ms,
                };
                keys.insert(id.clone(), Arc::new(key));
            }
        }
        *self.keys.write() = Some(keys);
    }
}
