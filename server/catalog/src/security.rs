//! The records of access keys and revoked certificates, and the cluster's settings for them.
//!
//! No record contains a secret. Nodes poll [`AccessSettings::version`], and list the records when it
//! has changed (S9).

use stator_model::api::{GetItem, PutItem, UpdateItem, Values};
use stator_model::{AttributeValue, Item, Result};

use crate::client::{CatalogClient, CatalogTransport};
use crate::fields::{Fields, number, record_key};
use crate::records::CATALOG_NAME;
use crate::requests::{self, held};

const KEY: &str = "key";
const REVOKED: &str = "revoked";

/// An access key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    pub name: String,
    pub access_key_id: String,
    pub is_enabled: bool,
    /// The permissions, in the stored form of `stator_proto::policy::iam`.
    pub policy: String,
    /// The most requests per second, or 0.
    pub rate: u32,
    pub issued_ms: u64,
    /// The id from before the last rotation, and when it ends.
    pub previous: Option<(String, u64)>,
    /// Increases with each change.
    pub revision: u64,
}

impl KeyRecord {
    pub fn to_item(&self) -> Item {
        let mut item = record_key(KEY, &self.name);
        item.insert("access_key_id".into(), self.access_key_id.as_str().into());
        item.insert("is_enabled".into(), self.is_enabled.into());
        item.insert("policy".into(), self.policy.as_str().into());
        item.insert("rate".into(), number(self.rate.into()));
        item.insert("issued_ms".into(), number(self.issued_ms));
        item.insert("revision".into(), number(self.revision));
        if let Some((id, ends_ms)) = &self.previous {
            item.insert("previous_id".into(), id.as_str().into());
            item.insert("previous_ends_ms".into(), number(*ends_ms));
        }
        item
    }

    pub fn from_item(item: &Item) -> Result<Self> {
        let fields = Fields(item);
        let previous = match fields.optional("previous_ends_ms", Fields::number)? {
            Some(ends_ms) => Some((fields.text("previous_id")?.to_owned(), ends_ms)),
            None => None,
        };
        Ok(Self {
            name: fields.text("id")?.to_owned(),
            access_key_id: fields.text("access_key_id")?.to_owned(),
            is_enabled: is_set(item, "is_enabled"),
            policy: fields.text("policy")?.to_owned(),
            rate: fields.number("rate")?.try_into().unwrap_or(u32::MAX),
            issued_ms: fields.number("issued_ms")?,
            previous,
            revision: fields.number("revision")?,
        })
    }
}

/// The part of the `cluster` record that concerns access.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccessSettings {
    /// Increases after each change of a key, a revoked certificate or a setting.
    pub version: u64,
    pub requires_tls: bool,
    pub enforces_throughput: bool,
}

impl AccessSettings {
    pub fn of(cluster: &Item) -> Self {
        Self {
            version: Fields(cluster).number("access_version").unwrap_or(0),
            requires_tls: is_set(cluster, "requires_tls"),
            enforces_throughput: is_set(cluster, "enforces_throughput"),
        }
    }
}

/// A change of the [`AccessSettings`]. Each one raises their version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessChange {
    /// Records have changed.
    Records,
    RequireTls,
    EnforceThroughput(bool),
}

impl<T: CatalogTransport> CatalogClient<T> {
    pub async fn access_settings(&self) -> Result<AccessSettings> {
        // Each node polls this twice a second, so the rest of the record stays out.
        let request = GetItem {
            projection_expression: Some("access_version, requires_tls, enforces_throughput".into()),
            ..requests::get(record_key("cluster", "cluster"))
        };
        let cluster = self.0.get(request).await?.map(|item| item.decode()).transpose()?;
        Ok(AccessSettings::of(&cluster.unwrap_or_default()))
    }

    /// Returns false if the cluster is not founded yet.
    pub async fn change_access(&self, change: AccessChange) -> Result<bool> {
        let mut values = Values::from([(":one".to_owned(), number(1))]);
        let mut update = "ADD access_version :one".to_owned();
        let mut set = |name: &str, value: bool| {
            values.insert(":value".to_owned(), value.into());
            update += &format!(" SET {name} = :value");
        };
        match change {
            AccessChange::Records => {}
            AccessChange::RequireTls => set("requires_tls", true),
            AccessChange::EnforceThroughput(value) => set("enforces_throughput", value),
        }
        let request = UpdateItem {
            table_name: CATALOG_NAME.to_owned(),
            key: record_key("cluster", "cluster"),
            update_expression: Some(update),
            condition_expression: Some("attribute_exists(format_version)".into()),
            expression_attribute_values: values,
            ..UpdateItem::default()
        };
        held(self.0.update(request).await)
    }

    pub async fn keys(&self) -> Result<Vec<KeyRecord>> {
        self.list(KEY, None, None).await?.iter().map(KeyRecord::from_item).collect()
    }

    pub async fn key(&self, name: &str) -> Result<Option<KeyRecord>> {
        self.get(record_key(KEY, name)).await?.as_ref().map(KeyRecord::from_item).transpose()
    }

    /// Returns false if the stored key is not `from`.
    pub async fn replace_key(&self, from: &KeyRecord, to: &KeyRecord) -> Result<bool> {
        let values = [(":revision", number(from.revision)), (":id", (&*from.access_key_id).into())];
        let request = PutItem {
            condition_expression: Some("revision = :revision AND access_key_id = :id".into()),
            expression_attribute_values: values.map(|(name, value)| (name.into(), value)).into(),
            ..requests::put(&to.to_item())
        };
        held(self.0.put(request).await)
    }

    pub async fn delete_key(&self, name: &str) -> Result<()> {
        self.delete(record_key(KEY, name)).await
    }

    /// The serial numbers of the revoked certificates.
    pub async fn revoked(&self) -> Result<Vec<String>> {
        let records = self.list(REVOKED, None, None).await?;
        records.iter().map(|item| Fields(item).text("id").map(str::to_owned)).collect()
    }

    pub async fn revoke(&self, serial: &str) -> Result<()> {
        self.put(&record_key(REVOKED, serial)).await
    }
}

fn is_set(item: &Item, name: &str) -> bool {
    item.get(name) == Some(&AttributeValue::from(true))
}
