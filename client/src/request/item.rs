//! Puts, gets, updates and deletes single items.

use stator_model::api::{
    ConsumedCapacity, DeleteItem, GetItem, ItemCollectionMetrics, Names, PutItem, ReturnValues,
    UpdateItem, Values,
};
use stator_model::{AttributeValue, EncodedItem, Item};

use super::{builder, decoded, setters};
use crate::Client;
use crate::error::Result;

impl Client {
    /// Puts an item, which replaces the item with the same key.
    pub fn put_item(&self) -> PutItemBuilder {
        PutItemBuilder::new(self, PutItemFields::default())
    }

    /// Reads an item.
    pub fn get_item(&self) -> GetItemBuilder {
        GetItemBuilder::new(self, GetItem { consistent_read: true, ..GetItem::default() })
    }

    /// Updates attributes of an item, or creates it.
    pub fn update_item(&self) -> UpdateItemBuilder {
        UpdateItemBuilder::new(self, UpdateItem::default())
    }

    /// Deletes an item.
    pub fn delete_item(&self) -> DeleteItemBuilder {
        DeleteItemBuilder::new(self, DeleteItem::default())
    }
}

/// The answer of a write.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use stator_client::{KeyType, ReturnValues};
///
/// # let client = stator::in_memory().await?.client();
/// # let music = client.create_table().table_name("music");
/// # music.partition_key("artist", KeyType::S).sort_key("song", KeyType::S).send().await?;
/// # client.wait_until_active("music").await?;
/// let put = |plays: i32| {
///     let put = client.put_item().table_name("music").item("artist", "Acme").item("song", "Happy Day");
///     put.item("plays", plays).return_values(ReturnValues::AllOld).send()
/// };
/// assert_eq!(put(1).await?.attributes, None);
/// let old = put(2).await?.attributes.unwrap_or_default();
/// assert_eq!(old["plays"], 1.into());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct WriteOutput {
    /// The attributes that `return_values` selects, if any exist.
    pub attributes: Option<Item>,
    /// The size of the item collection, if requested and the table has local indexes.
    pub item_collection_metrics: Option<ItemCollectionMetrics>,
    /// The consumed capacity, if requested.
    pub consumed_capacity: Option<ConsumedCapacity>,
}

impl WriteOutput {
    fn new(
        attributes: Option<EncodedItem>,
        item_collection_metrics: Option<ItemCollectionMetrics>,
        consumed: Vec<ConsumedCapacity>,
    ) -> Result<Self> {
        let consumed_capacity = consumed.into_iter().next();
        Ok(Self { attributes: decoded(attributes)?, item_collection_metrics, consumed_capacity })
    }
}

/// The answer of GetItem.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use stator_client::{KeyType, ReturnConsumedCapacity};
///
/// # let client = stator::in_memory().await?.client();
/// # client.create_table().table_name("music").partition_key("artist", KeyType::S).send().await?;
/// # client.wait_until_active("music").await?;
/// # let put = client.put_item().table_name("music").item("artist", "Acme");
/// # put.item("lyrics", "la ".repeat(2000)).send().await?;
/// let get = client.get_item().table_name("music").key("artist", "Acme");
/// let got = get.return_consumed_capacity(ReturnConsumedCapacity::Total).send().await?;
/// // An item of 6 KB, with a strongly consistent read.
/// assert_eq!(got.consumed_capacity.map(|consumed| consumed.capacity_units), Some(2.0));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct GetItemOutput {
    /// The item, if it exists. It is empty if the projection selects none of its attributes.
    pub item: Option<Item>,
    /// The consumed capacity, if requested.
    pub consumed_capacity: Option<ConsumedCapacity>,
}

/// The fields of a PutItem before the item is encoded.
#[derive(Clone, Debug, Default)]
pub(crate) struct PutItemFields {
    table_name: String,
    item: Item,
    condition_expression: Option<String>,
    expression_attribute_names: Names,
    expression_attribute_values: Values,
    return_values: ReturnValues,
    return_old_on_condition_failure: bool,
    return_item_collection_metrics: bool,
}

impl PutItemFields {
    pub(super) fn encode(self) -> PutItem {
        PutItem {
            table_name: self.table_name,
            item: EncodedItem::encode(&self.item),
            condition_expression: self.condition_expression,
            expression_attribute_names: self.expression_attribute_names,
            expression_attribute_values: self.expression_attribute_values,
            return_values: self.return_values,
            return_old_on_condition_failure: self.return_old_on_condition_failure,
            return_item_collection_metrics: self.return_item_collection_metrics,
        }
    }
}

builder! {
    /// Puts an item, which replaces the item with the same key.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::KeyType;
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # let music = client.create_table().table_name("music");
    /// # music.partition_key("artist", KeyType::S).sort_key("song", KeyType::S).send().await?;
    /// # client.wait_until_active("music").await?;
    /// let put = client
    ///     .put_item()
    ///     .table_name("music")
    ///     .item("artist", "No One You Know")
    ///     .item("song", "Call Me Today")
    ///     .item("year", 1971)
    ///     .condition_expression("attribute_not_exists(artist)");
    /// put.clone().send().await?;
    /// // The condition is evaluated on the existing item, and nothing is written.
    /// let refused = put.send().await.expect_err("the item exists");
    /// assert!(refused.is_conditional_check_failed() && !refused.is_uncertain());
    /// # Ok(())
    /// # }
    /// ```
    PutItemBuilder of PutItemFields
}

impl PutItemBuilder {
    setters! { table_name condition names values returns capacity }

    /// Adds an attribute of the item.
    pub fn item(mut self, name: impl Into<String>, value: impl Into<AttributeValue>) -> Self {
        self.request.item.insert(name.into(), value.into());
        self
    }

    /// Sets the whole item, for example from [`to_item`](crate::to_item).
    pub fn set_item(mut self, item: Item) -> Self {
        self.request.item = item;
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// `ConditionalCheckFailedException` if the condition is false. An uncertain error if the item
    /// may have been written.
    pub async fn send(self) -> Result<WriteOutput> {
        let request = self.request.encode();
        let (answer, consumed) = self.client.call_with_capacity(request, self.settings).await?;
        WriteOutput::new(answer.attributes, answer.item_collection_metrics, consumed)
    }
}

builder! {
    /// Reads an item.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::{Item, KeyType};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # let music = client.create_table().table_name("music");
    /// # music.partition_key("artist", KeyType::S).sort_key("song", KeyType::S).send().await?;
    /// # client.wait_until_active("music").await?;
    /// # let put = client.put_item().table_name("music").item("artist", "Acme").item("song", "Happy Day");
    /// # put.item("plays", 3).item("tags", "pop").send().await?;
    /// let get = client.get_item().table_name("music").key("artist", "Acme");
    /// let got = get.clone().key("song", "Happy Day").projection_expression("plays").send().await?;
    /// assert_eq!(got.item, Some(Item::from([("plays".to_owned(), 3.into())])));
    /// let got = get.key("song", "Sad Day").send().await?;
    /// assert_eq!(got.item, None);
    /// # Ok(())
    /// # }
    /// ```
    GetItemBuilder of GetItem
}

impl GetItemBuilder {
    setters! { table_name key projection names consistent_read capacity }

    /// Sends the request.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the table does not exist.
    pub async fn send(self) -> Result<GetItemOutput> {
        let (answer, consumed) =
            self.client.call_with_capacity(self.request, self.settings).await?;
        let consumed_capacity = consumed.into_iter().next();
        Ok(GetItemOutput { item: decoded(answer.item)?, consumed_capacity })
    }
}

builder! {
    /// Updates attributes of an item, or creates it.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::{KeyType, ReturnValues};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # let music = client.create_table().table_name("music");
    /// # music.partition_key("artist", KeyType::S).sort_key("song", KeyType::S).send().await?;
    /// # client.wait_until_active("music").await?;
    /// let play = client
    ///     .update_item()
    ///     .table_name("music")
    ///     .key("artist", "Acme")
    ///     .key("song", "Happy Day")
    ///     .update_expression("SET plays = if_not_exists(plays, :none) + :one")
    ///     .expression_attribute_values(":none", 0)
    ///     .expression_attribute_values(":one", 1)
    ///     .return_values(ReturnValues::UpdatedNew);
    /// play.clone().send().await?;
    /// let played = play.send().await?.attributes.unwrap_or_default();
    /// assert_eq!(played["plays"], 2.into());
    /// # Ok(())
    /// # }
    /// ```
    UpdateItemBuilder of UpdateItem
}

impl UpdateItemBuilder {
    setters! { table_name key condition names values returns capacity }

    /// Sets the update expression, such as `SET plays = :n`. Without one, the request only creates
    /// the item if it does not exist.
    pub fn update_expression(mut self, text: impl Into<String>) -> Self {
        self.request.update_expression = Some(text.into());
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// `ConditionalCheckFailedException` if the condition is false. An uncertain error if the item
    /// may have been changed.
    pub async fn send(self) -> Result<WriteOutput> {
        let (answer, consumed) =
            self.client.call_with_capacity(self.request, self.settings).await?;
        WriteOutput::new(answer.attributes, answer.item_collection_metrics, consumed)
    }
}

builder! {
    /// Deletes an item.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::{KeyType, ReturnValues};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # let music = client.create_table().table_name("music");
    /// # music.partition_key("artist", KeyType::S).sort_key("song", KeyType::S).send().await?;
    /// # client.wait_until_active("music").await?;
    /// # let put = client.put_item().table_name("music").item("artist", "Acme").item("song", "Happy Day");
    /// # put.item("plays", 3).send().await?;
    /// let delete = client
    ///     .delete_item()
    ///     .table_name("music")
    ///     .key("artist", "Acme")
    ///     .key("song", "Happy Day")
    ///     .return_values(ReturnValues::AllOld);
    /// let deleted = delete.clone().send().await?.attributes.unwrap_or_default();
    /// assert_eq!(deleted["plays"], 3.into());
    /// // It is no error if the item does not exist, unless a condition requires it.
    /// assert_eq!(delete.clone().send().await?.attributes, None);
    /// let refused = delete.condition_expression("attribute_exists(artist)").send().await;
    /// assert!(refused.expect_err("the item does not exist").is_conditional_check_failed());
    /// # Ok(())
    /// # }
    /// ```
    DeleteItemBuilder of DeleteItem
}

impl DeleteItemBuilder {
    setters! { table_name key condition names values returns capacity }

    /// Sends the request.
    ///
    /// # Errors
    /// `ConditionalCheckFailedException` if the condition is false. An uncertain error if the item
    /// may have been deleted.
    pub async fn send(self) -> Result<WriteOutput> {
        let (answer, consumed) =
            self.client.call_with_capacity(self.request, self.settings).await?;
        WriteOutput::new(answer.attributes, answer.item_collection_metrics, consumed)
    }
}
