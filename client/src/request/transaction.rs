//! Writes or reads up to 100 items of any tables in one transaction.
//!
//! The actions of a transaction are the builders of single requests, which are passed to the
//! transaction instead of being sent. Their settings for the call, such as `timeout`, are ignored.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use stator_model::Item;
use stator_model::api::{
    ConditionCheck, ConsumedCapacity, ItemCollectionMetrics, TransactAction, TransactGetItems,
    TransactWriteItems,
};

use super::item::{DeleteItemBuilder, GetItemBuilder, PutItemBuilder, UpdateItemBuilder};
use super::{builder, decoded, setters};
use crate::error::Result;
use crate::{Client, from_item};

impl Client {
    /// Applies up to 100 actions on different items: all of them or none.
    pub fn transact_write_items(&self) -> TransactWriteItemsBuilder {
        TransactWriteItemsBuilder::new(self, TransactWriteItems::default())
    }

    /// Reads up to 100 different items, all at the same point in time.
    pub fn transact_get_items(&self) -> TransactGetItemsBuilder {
        TransactGetItemsBuilder::new(self, TransactGetItems::default())
    }

    /// Builds a condition on an item that a transaction does not change. Pass it to
    /// [`TransactWriteItemsBuilder::check`].
    pub fn condition_check(&self) -> ConditionCheckBuilder {
        ConditionCheckBuilder { request: ConditionCheck::default() }
    }
}

builder! {
    /// Applies up to 100 actions on different items: all of them or none.
    ///
    /// The client sends a token with every transaction, so it can retry one whose outcome is
    /// unknown. The database applies it only once. A call ends after five minutes at most, whatever
    /// its timeout, because the database keeps a token for only ten.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::{CancellationCode, KeyType};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # client.create_table().table_name("users").partition_key("id", KeyType::N).send().await?;
    /// # client.create_table().table_name("emails").partition_key("email", KeyType::S).send().await?;
    /// let sign_up = |id: i32, email: &str| {
    ///     let user = client.put_item().table_name("users").item("id", id).item("email", email);
    ///     let claim = client.put_item().table_name("emails").item("email", email);
    ///     client
    ///         .transact_write_items()
    ///         .put(user.condition_expression("attribute_not_exists(id)"))
    ///         .put(claim.condition_expression("attribute_not_exists(email)"))
    ///         .send()
    /// };
    /// sign_up(1, "ada@example.com").await?;
    ///
    /// let error = sign_up(2, "ada@example.com").await.expect_err("the address is taken");
    /// let codes: Vec<_> = error.cancellation_reasons().iter().map(|reason| reason.code).collect();
    /// assert_eq!(codes, [CancellationCode::None, CancellationCode::ConditionalCheckFailed]);
    /// # Ok(())
    /// # }
    /// ```
    TransactWriteItemsBuilder of TransactWriteItems
}

/// The answer of TransactWriteItems.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct TransactWriteItemsOutput {
    /// The sizes of the item collections by table, if requested, for tables with local indexes.
    /// Empty if an earlier attempt with the same token has applied the transaction.
    pub item_collection_metrics: BTreeMap<String, Vec<ItemCollectionMetrics>>,
    /// The consumed capacity of each table, if requested.
    pub consumed_capacity: Vec<ConsumedCapacity>,
}

impl TransactWriteItemsBuilder {
    setters! { capacity }

    /// Adds a put. It cannot have `return_values`.
    pub fn put(self, put: PutItemBuilder) -> Self {
        self.action(put.request.encode())
    }

    /// Adds an update. It needs an update expression, and cannot have `return_values`.
    pub fn update(self, update: UpdateItemBuilder) -> Self {
        self.action(update.request)
    }

    /// Adds a delete. It cannot have `return_values`.
    pub fn delete(self, delete: DeleteItemBuilder) -> Self {
        self.action(delete.request)
    }

    /// Adds a condition on an item that the transaction does not change.
    pub fn check(self, check: ConditionCheckBuilder) -> Self {
        self.action(check.request)
    }

    /// Adds a typed action of [`api`](crate::api).
    pub fn action(mut self, action: impl Into<TransactAction>) -> Self {
        self.request.actions.push(action.into());
        self
    }

    /// Sets the token, of 1 to 36 characters. For ten minutes, the same request with this token
    /// succeeds without changing anything. By default, each call generates its own token. Set one
    /// to repeat a transaction safely in a later call or in another process.
    pub fn client_request_token(mut self, token: impl Into<String>) -> Self {
        self.request.client_request_token = Some(token.into());
        self
    }

    /// Sets whether to return the sizes of the item collections in tables with local indexes.
    pub fn return_item_collection_metrics(mut self, answer: bool) -> Self {
        self.request.return_item_collection_metrics = answer;
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// `TransactionCanceledException`, with one reason for each action, if an action has failed.
    /// An uncertain error if an attempt may have been applied and no retry has succeeded. That
    /// includes a cancelled retry, because the earlier attempt can still arrive after it.
    pub async fn send(self) -> Result<TransactWriteItemsOutput> {
        let answered = self.client.call_with_capacity(self.request, self.settings);
        let (answer, consumed_capacity) = answered.await?;
        let item_collection_metrics = answer.item_collection_metrics;
        Ok(TransactWriteItemsOutput { item_collection_metrics, consumed_capacity })
    }
}

/// A condition on an item that a transaction does not change.
#[derive(Clone, Debug)]
#[must_use = "a check does nothing until it is added to a transaction"]
pub struct ConditionCheckBuilder {
    request: ConditionCheck,
}

impl ConditionCheckBuilder {
    setters! { table_name key names values }

    /// Sets the condition that must be true for the transaction to be applied.
    pub fn condition_expression(mut self, text: impl Into<String>) -> Self {
        self.request.condition_expression = text.into();
        self
    }

    /// Sets whether a failed condition returns the item, in its cancellation reason.
    pub fn return_old_on_condition_failure(mut self, answer: bool) -> Self {
        self.request.return_old_on_condition_failure = answer;
        self
    }
}

builder! {
    /// Reads up to 100 different items, all at the same point in time.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// #[derive(serde::Deserialize)]
    /// struct Account {
    ///     balance: u64,
    /// }
    ///
    /// # use stator_client::KeyType;
    /// # let client = stator::in_memory().await?.client();
    /// # client.create_table().table_name("accounts").partition_key("id", KeyType::N).send().await?;
    /// client.put_item().table_name("accounts").item("id", 1).item("balance", 70).send().await?;
    ///
    /// let account = |id: i32| client.get_item().table_name("accounts").key("id", id);
    /// let read = client.transact_get_items().get(account(1)).get(account(2)).send().await?;
    /// assert_eq!(read.item_as::<Account>(0)?.map(|account| account.balance), Some(70));
    /// assert_eq!(read.items[1], None);
    /// # Ok(())
    /// # }
    /// ```
    TransactGetItemsBuilder of TransactGetItems
}

/// The answer of TransactGetItems.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct TransactGetItemsOutput {
    /// One entry for each read, in order: the item, if it exists. An item is empty if the
    /// projection selects none of its attributes.
    pub items: Vec<Option<Item>>,
    /// The consumed capacity of each table, if requested.
    pub consumed_capacity: Vec<ConsumedCapacity>,
}

impl TransactGetItemsOutput {
    /// Converts the item of a read, counted from 0. Returns `None` if there is no such item.
    ///
    /// # Errors
    /// `ValidationException` if the item does not fit the type.
    pub fn item_as<T: DeserializeOwned>(&self, read: usize) -> Result<Option<T>> {
        self.items.get(read).cloned().flatten().map(from_item).transpose()
    }
}

impl TransactGetItemsBuilder {
    setters! { capacity }

    /// Adds a read. It is strongly consistent, whatever its `consistent_read` says.
    pub fn get(mut self, get: GetItemBuilder) -> Self {
        self.request.gets.push(get.request);
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if one of the tables does not exist.
    /// `TransactionCanceledException` if a key does not fit its table.
    pub async fn send(self) -> Result<TransactGetItemsOutput> {
        let answered = self.client.call_with_capacity(self.request, self.settings);
        let (answer, consumed_capacity) = answered.await?;
        let items = answer.items.into_iter().map(decoded).collect::<Result<_>>()?;
        Ok(TransactGetItemsOutput { items, consumed_capacity })
    }
}
