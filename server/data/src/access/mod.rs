//! Who a caller is: by its access key, or by its certificate. The entry decides what it may do.
//!
//! - `keyring`: the keys of the catalog that this node accepts. `file_keys`: those of a file.
//!
//! # Invariants
//! - Recognizing a caller never reads the catalog (S9).
//! - Without a list of keys, a node that requires TLS accepts no key. An empty list never means
//!   that everybody is accepted (S8).

mod file_keys;
mod keyring;

use std::net::IpAddr;
use std::sync::Arc;

use stator_model::api::{OperationKind, ReturnConsumedCapacity};
use stator_model::policy::{Action, CallFacts, Need, Resource, Verdict};
use stator_model::{Error, ErrorKind, Result};
use stator_proto::access::Token;

pub use self::file_keys::FileKeys;
pub use self::keyring::{Key, Keyring};
use crate::audit::{AuditLog, Event, Line};
use crate::context::{Identity, KeyName};
use crate::errors::unavailable;
use crate::identity::{Origin, Security, Transport};
use crate::permissions::{KeyCall, Permissions, denied};
use crate::serve::Service;

/// The names in the audit log for requests to the admin port.
const READ_METRICS: &str = "ReadMetrics";
pub const SIGN_IN: &str = "SignIn";

/// The keys and certificates that a node accepts, and its audit log.
pub struct Authenticator {
    pub security: Option<Arc<Security>>,
    pub audit: Option<AuditLog>,
    pub permissions: Permissions,
    pub keyring: Keyring,
    service: Arc<Service>,
}

/// The operation in a stranger's `X-Amz-Target` or path of gRPC. Empty unless it exists.
fn operation_in(target: &str) -> &str {
    let method = target.rsplit(['.', '/']).next().unwrap_or_default();
    let name = method.trim_end_matches("Pages").trim_end_matches("Once");
    let exists =
        OperationKind::from_name(name).is_some() || [READ_METRICS, SIGN_IN].contains(&name);
    if exists { name } else { "" }
}

fn unrecognized(text: impl Into<String>) -> Error {
    Error::new(ErrorKind::UnrecognizedClient, text)
}

/// DynamoDB's error for a key that is unknown, disabled or wrong.
pub fn invalid_key() -> Error {
    unrecognized("The security token included in the request is invalid.")
}

/// The error for an anonymous caller.
pub fn missing_key() -> Error {
    unrecognized("The request has neither an access key nor an administrator's certificate")
}

impl Authenticator {
    pub fn new(
        service: Arc<Service>,
        security: Option<Arc<Security>>,
        permissions: Permissions,
        audit: Option<AuditLog>,
    ) -> Self {
        Self { security, audit, permissions, keyring: Keyring::default(), service }
    }

    /// Whether the node refuses connections without TLS, and anonymous callers.
    pub fn is_required(&self) -> bool {
        self.security.as_ref().is_some_and(|security| security.is_required())
    }

    /// Whether the node waits for its first list of keys.
    pub fn lacks_keys(&self) -> bool {
        self.is_required() && !self.keyring.is_loaded()
    }

    /// Recognizes the caller of gRPC, a lane or the admin port. A key goes before a certificate.
    ///
    /// # Errors
    /// `UnrecognizedClientException`, or `Unavailable` if the node has not read the keys yet.
    pub fn recognize(&self, origin: Origin<'_>, token: Option<&Token>) -> Result<Identity> {
        if self.security.is_none() {
            return Ok(Identity::Anonymous);
        }
        self.check_transport(origin)?;
        let refused = |error| self.refuse(origin, None, error);
        match (token, origin.certified()) {
            (Some(token), _) => match self.key(token.id(), origin)? {
                Some(key) if key.has_secret(token.secret()) => {
                    self.count_if_plain(origin);
                    Ok(key.identity())
                }
                Some(key) => Err(self.refuse(origin, Some(&key), invalid_key())),
                None => Err(refused(self.unknown_key())),
            },
            (None, Some(identity)) => Ok(identity.clone()),
            (None, _) if self.is_required() => Err(refused(missing_key())),
            (None, _) => Ok(Identity::Anonymous),
        }
    }

    /// Counts a request with a key that the switch to TLS will refuse. The entry counts those
    /// without one.
    pub fn count_if_plain(&self, origin: Origin<'_>) {
        if self.security.is_some() && *origin.transport == Transport::Plain {
            self.service.metrics.access.insecure.inc();
        }
    }

    /// Checks that a caller may use the service for nodes (S6).
    ///
    /// # Errors
    /// It has no valid certificate of a node of this cluster. Only a plain connection needs none
    /// during the switch to TLS, which ends that connection and its lanes.
    pub fn recognize_node(&self, origin: Origin<'_>) -> Result<()> {
        self.check_transport(origin)?;
        if *origin.transport != Transport::Plain
            && !matches!(origin.certified(), Some(Identity::Node(_)))
        {
            let error = unrecognized("The caller has no certificate of a node of this cluster");
            return Err(self.refuse(origin, None, error));
        }
        Ok(())
    }

    /// Refuses a connection that lacks the required TLS, or has an invalid certificate.
    ///
    /// # Errors
    /// `UnrecognizedClientException`.
    pub fn check_transport(&self, origin: Origin<'_>) -> Result<()> {
        let why = match origin.transport {
            Transport::Refused(why) => format!("The caller's certificate {why}"),
            Transport::Plain if self.is_required() => {
                "This node requires TLS: connect with https://, or with --certs-dir".to_owned()
            }
            _ => return Ok(()),
        };
        Err(self.refuse(origin, None, unrecognized(why)))
    }

    /// Looks up the key that a caller names. `None` if the catalog has no key with this id.
    ///
    /// # Errors
    /// The key is disabled, or this id of it has ended.
    pub fn key(&self, id: &str, origin: Origin<'_>) -> Result<Option<Arc<Key>>> {
        match self.keyring.get(id) {
            Some(key) if !key.is_valid(self.service.clock.as_ref()) => {
                Err(self.refuse(origin, Some(&key), invalid_key()))
            }
            found => Ok(found),
        }
    }

    /// The key of a recognized caller, if it is valid now and still has that caller's secret.
    pub fn valid_key(&self, name: &Arc<KeyName>) -> Option<Arc<Key>> {
        let key = self.keyring.get(&name.id).filter(|key| Arc::ptr_eq(&key.name, name));
        key.filter(|key| key.is_valid(self.service.clock.as_ref()))
    }

    /// A key's policy, with the facts that do not depend on the request.
    pub fn key_call<'a>(&self, key: &'a Key, address: IpAddr) -> KeyCall<'a> {
        let facts = CallFacts {
            key_name: &key.name.name,
            address,
            now_ms: self.service.clock.wall_ms(),
            requires_tls: self.is_required(),
            operation: None,
            capacity: ReturnConsumedCapacity::None,
        };
        KeyCall { policy: &key.policy, facts }
    }

    /// Checks that a caller may read the metrics, which name tables.
    ///
    /// # Errors
    /// `AccessDeniedException`, or the errors of [`Authenticator::recognize`].
    pub fn authorize_metrics(&self, origin: Origin<'_>, token: Option<&Token>) -> Result<()> {
        let identity = self.recognize(origin.calling(READ_METRICS), token)?;
        let need = Need::new(Action::READ_METRICS, Resource::Cluster);
        let decided = match &identity {
            Identity::Key(name) => {
                let key = self.valid_key(name).ok_or_else(invalid_key)?;
                let call = self.key_call(&key, origin.address);
                self.permissions.check(&call, &need.into(), None, None)
            }
            Identity::Region(_) => Err(denied(&identity.to_string(), &need, Verdict::NotAllowed)),
            Identity::Anonymous if self.security.is_some() => {
                self.service.metrics.access.insecure.inc();
                return Ok(());
            }
            _ => return Ok(()),
        };
        let Err(error) = decided else { return Ok(()) };
        self.service.metrics.access.denied.inc();
        let caller = identity.to_string();
        let line = Line::new(&caller, origin.address, READ_METRICS, error.message(), "denied");
        self.record(Event::Refusal, &line);
        Err(error)
    }

    /// Writes a line to the audit log, if the node has one.
    pub fn record(&self, event: Event, line: &Line<'_>) {
        if let Some(audit) = &self.audit {
            audit.write(event, line, self.service.clock.wall_ms());
        }
    }

    /// The error for an id that is not in the list.
    pub fn unknown_key(&self) -> Error {
        if self.keyring.is_loaded() {
            return invalid_key();
        }
        unavailable("The node has not read the access keys yet: try again in a few seconds")
    }

    /// Records that a caller was not recognized, and returns the error.
    pub fn refuse(&self, origin: Origin<'_>, claimed: Option<&Key>, error: Error) -> Error {
        if error.kind() == ErrorKind::UnrecognizedClient {
            self.record_refusal(origin, claimed, error.message());
        }
        error
    }

    /// Counts a caller that was not recognized. An unknown id is not logged: it may be a secret in
    /// the wrong place.
    pub fn record_refusal(&self, origin: Origin<'_>, claimed: Option<&Key>, why: &str) {
        self.service.metrics.access.unrecognized.inc();
        let caller = claimed.map_or_else(|| "unknown".to_owned(), |key| key.identity().to_string());
        let line =
            Line::new(&caller, origin.address, operation_in(origin.target), why, "unrecognized");
        self.record(Event::Refusal, &line);
    }
}
