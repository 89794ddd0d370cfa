//! Creates, changes and lists the keys in the catalog.

use std::time::Duration;

use futures::future::BoxFuture;
use stator_catalog::security::KeyRecord;
use stator_model::error::limit_reached;
use stator_model::{Error, ErrorKind, Result};
use stator_proto::policy::iam;
use stator_proto::v1::change_key_request::Change;
use stator_proto::v1::{self, KeyResponse};
use stator_server_base::config::is_name;
use stator_server_data::audit::detail::of_policy;
use stator_server_data::context::CallContext;

use super::AccessControl;
use crate::requests::ServerRequest;

/// Every node holds all keys in memory.
pub(super) const KEYS_MAX: usize = 1000;
/// The longest time for which a rotated key keeps its old id.
const GRACE_MAX: Duration = Duration::from_secs(90 * 24 * 3600);

impl AccessControl {
    pub fn create_key<'a>(
        &'a self,
        request: v1::CreateKeyRequest,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<KeyResponse>> {
        Box::pin(async move {
            let v1::CreateKeyRequest { name, policy, rate } = request;
            self.secure()?;
            check_name(&name)?;
            let policy = stored_policy(&policy)?;
            let records = self.service.records(cx);
            if records.keys().await?.len() >= KEYS_MAX {
                let what = format!("A cluster has at most {KEYS_MAX} keys: delete one first");
                return Err(limit_reached(what));
            }
            let key = KeyRecord {
                name,
                access_key_id: new_id()?,
                is_enabled: true,
                policy,
                rate,
                issued_ms: self.service.clock.wall_ms(),
                previous: None,
                revision: 1,
            };
            if !records.create(&key.to_item()).await? {
                let what = format!(
                    "The key {0} exists already: `stator key rotate {0}` gives it a new secret",
                    key.name
                );
                return Err(Error::new(ErrorKind::ResourceInUse, what));
            }
            self.announce(key, true, cx).await
        })
    }

    pub fn change_key<'a>(
        &'a self,
        request: v1::ChangeKeyRequest,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<KeyResponse>> {
        Box::pin(async move {
            let v1::ChangeKeyRequest { name, change } = request;
            self.secure()?;
            check_name(&name)?;
            let records = self.service.records(cx);
            let old = records.key(&name).await?.ok_or_else(|| {
                let what = format!("There is no key {name}: `stator key list` shows the keys");
                Error::new(ErrorKind::ResourceNotFound, what)
            })?;
            let mut new = KeyRecord { revision: old.revision + 1, ..old.clone() };
            match change.ok_or_else(|| Error::validation("The request has no change"))? {
                Change::IsEnabled(is_enabled) => new.is_enabled = is_enabled,
                Change::Rate(rate) => new.rate = rate,
                Change::Policy(text) => new.policy = stored_policy(&text)?,
                Change::RotateWithinMs(ms) if Duration::from_millis(ms) > GRACE_MAX => {
                    return Err(Error::validation(
                        "The old secret can stay valid for 90 days at most",
                    ));
                }
                Change::RotateWithinMs(ms) => {
                    (new.access_key_id, new.issued_ms) = (new_id()?, self.service.clock.wall_ms());
                    new.previous =
                        (ms > 0).then(|| (old.access_key_id.clone(), new.issued_ms + ms));
                }
                Change::Delete(_) => {
                    records.delete_key(&name).await?;
                    return self.announce(old, false, cx).await;
                }
            }
            if !records.replace_key(&old, &new).await? {
                let what = format!("The key {name} was changed at the same time: try again");
                return Err(Error::new(ErrorKind::ResourceInUse, what));
            }
            let has_new_id = new.access_key_id != old.access_key_id;
            let ended = has_new_id.then(|| self.describe(old).previous_access_key_id);
            let answer = self.announce(new, has_new_id, cx).await?;
            Ok(KeyResponse { ended_access_key_id: ended.unwrap_or_default(), ..answer })
        })
    }

    pub fn list_keys<'a>(
        &'a self,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<v1::ListKeysResponse>> {
        Box::pin(async move {
            self.secure()?;
            let keys = self.service.records(cx).keys().await?.into_iter();
            Ok(v1::ListKeysResponse { keys: keys.map(|key| self.describe(key)).collect() })
        })
    }

    /// Makes all nodes adopt a change of a key, and builds the answer.
    async fn announce(
        &self,
        key: KeyRecord,
        with_secret: bool,
        cx: &CallContext,
    ) -> Result<KeyResponse> {
        let secret = &self.secure()?.secret;
        let secret = with_secret.then(|| secret.secret_of(&key.access_key_id));
        Ok(KeyResponse {
            unconfirmed_node_ids: self.publish_records(cx).await,
            key: Some(self.describe(key)),
            secret_access_key: secret.unwrap_or_default(),
            ended_access_key_id: String::new(),
        })
    }

    fn describe(&self, key: KeyRecord) -> v1::KeyDescription {
        let previous = key.previous.filter(|(_, ends_ms)| self.service.clock.wall_ms() < *ends_ms);
        let (previous_access_key_id, previous_ends_ms) = previous.unwrap_or_default();
        let KeyRecord { name, access_key_id, is_enabled, policy, rate, issued_ms, .. } = key;
        v1::KeyDescription {
            name,
            access_key_id,
            is_enabled,
            policy: iam::text_of_stored(&policy).to_owned(),
            rate,
            issued_ms,
            previous_access_key_id,
            previous_ends_ms,
        }
    }
}

/// Checks a policy, and returns its form in a key's record.
fn stored_policy(text: &str) -> Result<String> {
    iam::parse_for_key(text)?;
    Ok(iam::to_stored(text))
}

fn new_id() -> Result<String> {
    stator_tls::new_key_id().map_err(|error| Error::internal(error.to_string()))
}

fn check_name(name: &str) -> Result<()> {
    if is_name(name) {
        return Ok(());
    }
    Err(Error::validation(
        "Invalid name of a key: expected 1 to 64 letters, digits, '-', '_' and '.'",
    ))
}

impl ServerRequest for v1::CreateKeyRequest {
    fn detail(&self) -> String {
        format!("key {}: rate {}, policy {}", self.name, self.rate, of_policy(&self.policy))
    }
}

impl ServerRequest for v1::ChangeKeyRequest {
    fn detail(&self) -> String {
        let change = match &self.change {
            Some(Change::IsEnabled(true)) => "enable".to_owned(),
            Some(Change::IsEnabled(false)) => "disable".to_owned(),
            Some(Change::RotateWithinMs(ms)) => format!("rotate, with a grace of {} s", ms / 1000),
            Some(Change::Policy(text)) => format!("set the policy {}", of_policy(text)),
            Some(Change::Rate(rate)) => format!("set the rate {rate}"),
            Some(Change::Delete(_)) => "delete".to_owned(),
            None => "nothing".to_owned(),
        };
        format!("key {}: {change}", self.name)
    }
}

impl ServerRequest for v1::ListKeysRequest {}
