//! Stores the leases in a table, one item for each shard. Every change of a lease has a condition
//! on its previous state, so that a worker that has lost a shard cannot change it.

use std::time::Duration;

use futures::TryStreamExt as _;
use stator_model::schema::KeyType;
use stator_model::{AttributeValue, Item, Number};

use super::leases::Lease;
use crate::Client;
use crate::error::{Error, Result};

/// The leases of one consumer.
#[derive(Clone, Debug)]
pub(super) struct Leases {
    pub(super) client: Client,
    pub(super) table_name: String,
    /// The partition key of the lease items: the consumer's name and the stream's ARN.
    pub(super) consumer: String,
}

const KEY: &str = "consumer";
const SHARD: &str = "shard";
const EXPIRES: &str = "expires";
/// How long the lease of a finished shard is kept. This is longer than streams are kept, so that no
/// worker starts the shard again.
const FINISHED_LEASE_KEPT: Duration = Duration::from_secs(90 * 24 * 3600);

impl Leases {
    /// Creates the table if it does not exist.
    pub(super) async fn create_table_if_missing(&self) -> Result<()> {
        let create = self.client.create_table().table_name(&self.table_name);
        let create = create.partition_key(KEY, KeyType::S).sort_key(SHARD, KeyType::S);
        match create.partitions(1).send().await {
            Ok(_) => {}
            Err(error) if error.is_resource_in_use() => {}
            Err(error) => return Err(error),
        }
        self.client.wait_until_active(&self.table_name).await?;
        let described =
            self.client.describe_time_to_live().table_name(&self.table_name).send().await?;
        if described.attribute_name.is_none() {
            let expire = self.client.update_time_to_live().table_name(&self.table_name);
            match expire.attribute_name(EXPIRES).send().await {
                // Ignore these errors: another worker has already enabled expiry on the table, or
                // is enabling it.
                Err(error) if error.is_validation() || error.is_resource_in_use() => {}
                done => drop(done?),
            }
        }
        Ok(())
    }

    /// Returns all leases.
    pub(super) async fn all(&self) -> Result<Vec<Lease>> {
        let query = self.client.query().table_name(&self.table_name);
        let query = query.key_condition_expression("consumer = :c");
        let query = query.expression_attribute_values(":c", self.consumer.as_str());
        let items = query.into_paginator().items().send();
        items.map_ok(|item| lease(&item)).try_collect().await
    }

    /// Returns the lease of a shard.
    pub(super) async fn get(&self, shard_id: &str) -> Result<Option<Lease>> {
        let get = self.client.get_item().table_name(&self.table_name);
        let found = get.key(KEY, self.consumer.as_str()).key(SHARD, shard_id).send().await?;
        Ok(found.item.as_ref().map(lease))
    }

    /// Creates an unowned lease for a shard that has no lease. Reading starts at sequence number
    /// `next`, or at the oldest change if `next` is `None`.
    pub(super) async fn create_lease(&self, shard_id: &str, next: Option<&str>) -> Result<()> {
        let mut put = self.client.put_item().table_name(&self.table_name);
        put = put.item(KEY, self.consumer.as_str()).item(SHARD, shard_id).item("count", 0);
        if let Some(next) = next {
            put = put.item("next", next);
        }
        was_applied(put.condition_expression("attribute_not_exists(consumer)").send().await)
            .map(|_| ())
    }

    /// Replaces the lease `from` with `to`. Returns false if the stored lease has changed since
    /// `from` was read.
    pub(super) async fn change(&self, from: &Lease, to: &Lease) -> Result<bool> {
        let mut put = self.client.put_item().table_name(&self.table_name);
        put = put.item(KEY, self.consumer.as_str()).item(SHARD, to.shard_id.as_str());
        put = put.item("count", number(to.count)).item("is_over", to.is_over);
        if to.is_over {
            let now = Duration::from_millis(stator_machine::wall_ms());
            put = put.item(EXPIRES, number((now + FINISHED_LEASE_KEPT).as_secs()));
        }
        let texts = [("owner", &to.owner), ("wanted_by", &to.wanted_by), ("next", &to.next)];
        for (name, text) in texts {
            if let Some(text) = text {
                put = put.item(name, text.as_str());
            }
        }
        // Write only if the stored counter is unchanged. Every write increments it, so no write can
        // be applied twice.
        let put = put.condition_expression("#count = :count").resend_uncertain(false);
        let put = put.expression_attribute_names("#count", "count");
        let put = put.expression_attribute_values(":count", number(from.count));
        was_applied(put.send().await)
    }
}

fn number(number: u64) -> AttributeValue {
    AttributeValue::N(Number::from(number))
}

fn lease(item: &Item) -> Lease {
    let text = |name: &str| item.get(name).and_then(AttributeValue::as_s).map(ToOwned::to_owned);
    Lease {
        shard_id: text(SHARD).unwrap_or_default(),
        owner: text("owner"),
        count: item.get("count").and_then(|it| it.as_n()).and_then(Number::to_u64).unwrap_or(0),
        wanted_by: text("wanted_by"),
        next: text("next"),
        is_over: item.get("is_over").and_then(AttributeValue::as_bool).unwrap_or(false),
    }
}

/// Whether a conditional write was applied.
fn was_applied<T>(result: Result<T>) -> Result<bool, Error> {
    match result {
        Ok(_) => Ok(true),
        Err(error) if error.is_conditional_check_failed() => Ok(false),
        Err(error) => Err(error),
    }
}
