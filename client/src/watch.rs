//! Watches a table: returns its existing items, then their changes.

use std::time::Duration;

use stator_model::Item;
use stator_model::api::{Watch, WatchFrom};
use stator_model::backoff::Backoff;
use tokio::time::sleep;

use crate::Client;
use crate::client::CallSettings;
use crate::error::Result;
use crate::follow::is_temporary;
use crate::request::{all_decoded, stream::ItemChange};

/// The pauses after empty reads.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(320));

impl Client {
    /// Watches a table that has a stream, to keep a cache, a search index or another copy up to
    /// date.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::collections::BTreeMap;
    ///
    /// use stator_client::{KeyType, StreamView, WatchFrom};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// let orders = client.create_table().table_name("orders").partition_key("id", KeyType::S);
    /// orders.stream(StreamView::NewAndOldImages).send().await?;
    /// client.wait_until_active("orders").await?;
    /// client.put_item().table_name("orders").item("id", "a").item("state", "paid").send().await?;
    ///
    /// let mut copy = BTreeMap::new();
    /// let mut orders = client.watch("orders", WatchFrom::Items);
    /// while copy.len() < 2 {
    ///     let news = orders.next().await?.expect("the stream continues");
    ///     for item in news.items {
    ///         copy.insert(item["id"].as_s().map(str::to_owned), item);
    ///     }
    ///     for change in news.changes {
    ///         match change.new_image {
    ///             Some(item) => copy.insert(change.keys["id"].as_s().map(str::to_owned), item),
    ///             None => copy.remove(&change.keys["id"].as_s().map(str::to_owned)),
    ///         };
    ///     }
    ///     # client.put_item().table_name("orders").item("id", "b").send().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A write during the initial read of the items can appear twice: in the item, and later as a
    /// change. So apply each change by replacing the whole item.
    pub fn watch(&self, table_name: impl Into<String>, from: WatchFrom) -> Watching {
        let request = Watch { table_name: table_name.into(), from, place: None };
        let has_all_items = from != WatchFrom::Items;
        Watching {
            client: self.clone(),
            request,
            has_all_items,
            is_over: false,
            backoff: BACKOFF,
            failures: 0,
        }
    }
}

/// A table that is being watched. See [`Client::watch`].
#[derive(Debug)]
pub struct Watching {
    client: Client,
    request: Watch,
    /// Whether the caller already knows that all existing items have been returned.
    has_all_items: bool,
    is_over: bool,
    backoff: Backoff,
    failures: u32,
}

/// One batch of items and changes, returned by `Watching::next`.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Watched {
    /// Items from the initial read of the table.
    pub items: Vec<Item>,
    /// Changes from the table's stream. The changes of each item are in order.
    pub changes: Vec<ItemChange>,
    /// Whether all items that existed at the start have been returned.
    pub has_all_items: bool,
}

impl Watching {
    /// Resumes watching at a position from [`Watching::place`], which may come from another
    /// process.
    #[must_use]
    pub fn from_place(mut self, place: impl Into<String>) -> Self {
        self.request.place = Some(place.into());
        self.has_all_items = false;
        self
    }

    /// The position after everything that was returned. `None` at the start.
    #[must_use]
    pub fn place(&self) -> Option<&str> {
        self.request.place.as_deref()
    }

    /// Waits for new items or changes, or for the end of the existing items. Returns `None` at the
    /// end of the table's stream.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the table does not exist or has no stream,
    /// `ValidationException` if the position does not belong to this table,
    /// `TrimmedDataAccessException` if the next changes were deleted. After an error, the method
    /// can be called again.
    pub async fn next(&mut self) -> Result<Option<Watched>> {
        while !self.is_over {
            match self.client.call(self.request.clone(), CallSettings::default()).await {
                Ok(answer) => {
                    let has_all_items = answer.has_all_items;
                    let is_complete =
                        !std::mem::replace(&mut self.has_all_items, has_all_items) && has_all_items;
                    self.is_over = answer.place.is_none();
                    self.request.place = answer.place.or(self.request.place.take());
                    self.failures = 0;
                    if is_complete || !answer.items.is_empty() || !answer.records.is_empty() {
                        self.backoff.reset();
                        let changes = answer.records.into_iter().map(ItemChange::of);
                        return Ok(Some(Watched {
                            items: all_decoded(&answer.items)?,
                            changes: changes.collect::<Result<_>>()?,
                            has_all_items,
                        }));
                    }
                    if !answer.is_all {
                        continue;
                    }
                }
                Err(error) if is_temporary(&error, &mut self.failures) => {}
                Err(error) => return Err(error),
            }
            sleep(self.backoff.next_pause()).await;
        }
        Ok(None)
    }
}
