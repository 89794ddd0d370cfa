//! Manages access keys, certificates and limits.
//!
//! Each node has to adopt such a change. The answers list the nodes that have not confirmed it:
//! they adopt it when they reach the catalog.

use std::time::Duration;

use stator_model::error::Result;
use stator_proto::operation::Effect;
use stator_proto::v1::change_key_request::Change;
use stator_proto::v1::{self, AdoptionResponse, KeyResponse};

use super::GrpcTransport;
use super::any_node::Rpc;
use super::cluster::TIMEOUT;

impl GrpcTransport {
    /// Creates an access key with a policy in IAM's format. It may send `rate` requests a second,
    /// or any number with 0. Only this answer has its secret.
    ///
    /// # Errors
    /// `ValidationException` that names what the policy may not have, `ResourceInUseException` if
    /// the key exists.
    pub async fn create_key(&self, name: &str, policy: &str, rate: u32) -> Result<KeyResponse> {
        let request = v1::CreateKeyRequest { name: name.into(), policy: policy.into(), rate };
        Rpc { effect: Effect::Write, ..self.shared.rpc(TIMEOUT) }.send(request).await
    }

    /// Lists the access keys, without their secrets.
    ///
    /// # Errors
    /// `ValidationException` if the cluster has no certificates.
    pub async fn list_keys(&self) -> Result<Vec<v1::KeyDescription>> {
        Ok(self.shared.rpc(TIMEOUT).send(v1::ListKeysRequest {}).await?.keys)
    }

    /// Gives a key a new id and secret. The old ones stay valid for `grace`, 90 days at most.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the key does not exist.
    pub async fn rotate_key(&self, name: &str, grace: Duration) -> Result<KeyResponse> {
        let grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        self.change_key(name, Change::RotateWithinMs(grace_ms)).await
    }

    /// Enables or disables a key.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the key does not exist.
    pub async fn set_key_enabled(&self, name: &str, is_enabled: bool) -> Result<KeyResponse> {
        self.change_key(name, Change::IsEnabled(is_enabled)).await
    }

    /// Replaces the policy of a key.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the key does not exist, `ValidationException` that names what
    /// the policy may not have.
    pub async fn set_key_policy(&self, name: &str, policy: &str) -> Result<KeyResponse> {
        self.change_key(name, Change::Policy(policy.into())).await
    }

    /// Limits a key to `rate` requests a second. 0 removes the limit.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the key does not exist.
    pub async fn set_key_rate(&self, name: &str, rate: u32) -> Result<KeyResponse> {
        self.change_key(name, Change::Rate(rate)).await
    }

    /// Deletes a key.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the key does not exist.
    pub async fn delete_key(&self, name: &str) -> Result<KeyResponse> {
        self.change_key(name, Change::Delete(true)).await
    }

    async fn change_key(&self, name: &str, change: Change) -> Result<KeyResponse> {
        let is_once = matches!(change, Change::RotateWithinMs(_) | Change::Delete(_));
        let request = v1::ChangeKeyRequest { name: name.into(), change: Some(change) };
        let effect = if is_once { Effect::Write } else { Effect::Read };
        Rpc { effect, ..self.shared.rpc(TIMEOUT) }.send(request).await
    }

    /// Makes the cluster refuse the certificate with this hexadecimal serial number, for good.
    ///
    /// # Errors
    /// `ResourceInUseException` if a partition has no quorum without the nodes that use it.
    /// `UnavailableException` if only such nodes are reached.
    pub async fn revoke_certificate(&self, serial: &str) -> Result<AdoptionResponse> {
        let request = v1::RevokeCertificateRequest { serial: serial.into(), is_forced: false };
        self.shared.rpc(TIMEOUT).send(request).await
    }

    /// Like [`revoke_certificate`](Self::revoke_certificate), even if partitions lose their quorum.
    /// They serve again once the nodes have new certificates.
    ///
    /// # Errors
    /// `UnavailableException` if no node is reachable, or the catalog has no quorum.
    pub async fn force_revoke_certificate(&self, serial: &str) -> Result<AdoptionResponse> {
        let request = v1::RevokeCertificateRequest { serial: serial.into(), is_forced: true };
        self.shared.rpc(TIMEOUT).send(request).await
    }

    /// Makes the cluster refuse connections without TLS and anonymous callers, for good.
    ///
    /// # Errors
    /// `ResourceInUseException` that names the nodes which are not ready for it.
    pub async fn require_tls(&self) -> Result<AdoptionResponse> {
        self.shared.rpc(TIMEOUT).send(v1::RequireTlsRequest {}).await
    }

    /// Sets whether tables are limited to their provisioned throughput.
    ///
    /// # Errors
    /// `UnavailableException` if no node is reachable.
    pub async fn set_throughput_enforcement(&self, is_enforced: bool) -> Result<AdoptionResponse> {
        let request = v1::SetThroughputEnforcementRequest { is_enforced };
        self.shared.rpc(TIMEOUT).send(request).await
    }
}
