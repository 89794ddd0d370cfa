//! Query and Scan, page by page or as a stream.

use futures::stream::{self, Stream, TryStreamExt as _};
use stator_model::Item;
use stator_model::api::{ConsumedCapacity, Query, QueryAnswer, Scan, ScanAnswer, Segment};

use super::{all_decoded, builder, setters};
use crate::Client;
use crate::error::Result;

impl Client {
    /// Reads the items with one partition key, ordered by sort key.
    pub fn query(&self) -> QueryBuilder {
        QueryBuilder::new(self, Query::default())
    }

    /// Reads all items of a table.
    pub fn scan(&self) -> ScanBuilder {
        ScanBuilder::new(self, Scan::default())
    }
}

/// A page of Query or Scan.
///
/// [`QueryBuilder::into_paginator`] requests all pages. To request them yourself:
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use stator_client::{Item, KeyType};
///
/// # let client = stator::in_memory().await?.client();
/// # client.create_table().table_name("numbers").partition_key("id", KeyType::N).send().await?;
/// # client.wait_until_active("numbers").await?;
/// # let item = |n: i32| Item::from([("id".to_owned(), n.into()), ("half".to_owned(), (n / 2).into())]);
/// # client.write_all("numbers", (0..10).map(item).map(stator_client::put)).await?;
/// let (mut found, mut start) = (0, None);
/// loop {
///     let scan = client.scan().table_name("numbers").limit(4);
///     let page = scan.set_exclusive_start_key(start).send().await?;
///     found += page.items.len();
///     start = page.last_evaluated_key;
///     if start.is_none() {
///         break;
///     }
/// }
/// assert_eq!(found, 10);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Page {
    /// The items. Empty if only the count was requested.
    pub items: Vec<Item>,
    /// The number of matching items.
    pub count: u32,
    /// The number of items read, before the filter.
    pub scanned_count: u32,
    /// Where the next page starts. `None` after the last page.
    /// [`item_to_json`](crate::item_to_json) turns it into a page token.
    pub last_evaluated_key: Option<Item>,
    /// The consumed capacity, if requested.
    pub consumed_capacity: Option<ConsumedCapacity>,
}

builder! {
    /// Reads the items with one partition key, ordered by sort key.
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
    /// # for song in ["Call Me Today", "Scared Of My Shadow", "Somewhere Down The Road"] {
    /// #     let put = client.put_item().table_name("music").item("artist", "No One You Know");
    /// #     put.item("song", song).send().await?;
    /// # }
    /// let page = client
    ///     .query()
    ///     .table_name("music")
    ///     .key_condition_expression("artist = :a AND begins_with(song, :s)")
    ///     .expression_attribute_values(":a", "No One You Know")
    ///     .expression_attribute_values(":s", "S")
    ///     .scan_index_forward(false)
    ///     .send()
    ///     .await?;
    /// let songs: Vec<_> = page.items.iter().map(|item| &item["song"]).collect();
    /// assert_eq!(songs, [&"Somewhere Down The Road".into(), &"Scared Of My Shadow".into()]);
    /// # Ok(())
    /// # }
    /// ```
    QueryBuilder of Query
}

builder! {
    /// Reads all items of a table.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use futures::TryStreamExt as _;
    /// use stator_client::{Item, KeyType};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # client.create_table().table_name("numbers").partition_key("id", KeyType::N).send().await?;
    /// # client.wait_until_active("numbers").await?;
    /// # let item = |n: i32| Item::from([("id".to_owned(), n.into()), ("half".to_owned(), (n / 2).into())]);
    /// # client.write_all("numbers", (0..10).map(item).map(stator_client::put)).await?;
    /// let scan = client.scan().table_name("numbers");
    /// let small = scan.clone().filter_expression("half < :h").expression_attribute_values(":h", 2);
    /// let page = small.send().await?;
    /// assert_eq!((page.count, page.scanned_count), (4, 10));
    ///
    /// // The whole table, in two segments that are read concurrently.
    /// let part = |segment| {
    ///     let part = scan.clone().segment(segment).total_segments(2);
    ///     part.into_paginator().items().send().try_collect::<Vec<_>>()
    /// };
    /// let (one, other) = futures::try_join!(part(0), part(1))?;
    /// assert_eq!(one.len() + other.len(), 10);
    /// # Ok(())
    /// # }
    /// ```
    ScanBuilder of Scan
}

impl QueryBuilder {
    setters! { table_name projection names values page consistent_read capacity }

    /// Sets the key condition: the partition key, optionally with a condition on the sort key, such
    /// as `artist = :a AND begins_with(song, :s)`.
    pub fn key_condition_expression(mut self, text: impl Into<String>) -> Self {
        self.request.key_condition_expression = text.into();
        self
    }

    /// Sets whether to read in ascending order of the sort key. The default is true.
    pub fn scan_index_forward(mut self, forward: bool) -> Self {
        self.request.scan_index_forward = forward;
        self
    }
}

impl ScanBuilder {
    setters! { table_name projection names values page consistent_read capacity }

    /// Sets which segment of a parallel scan to read, counted from 0.
    pub fn segment(mut self, segment: u32) -> Self {
        self.request.segment.get_or_insert_with(Segment::default).segment = Some(segment);
        self
    }

    /// Sets the number of segments of a parallel scan, from 1 to 1,000,000.
    pub fn total_segments(mut self, segments: u32) -> Self {
        self.request.segment.get_or_insert_with(Segment::default).total_segments = Some(segments);
        self
    }
}

/// Defines `send` and the paginator for the builder of a Query or a Scan.
macro_rules! paged {
    ($builder:ident, $answer:ident, $paginator:ident) => {
        impl $builder {
            /// Requests one page.
            ///
            /// # Errors
            /// `ResourceNotFoundException` if the table does not exist.
            pub async fn send(self) -> Result<Page> {
                let answered = self.client.call_with_capacity(self.request, self.settings);
                let (answer, consumed): ($answer, Vec<_>) = answered.await?;
                Ok(Page {
                    items: all_decoded(&answer.items)?,
                    count: answer.count,
                    scanned_count: answer.scanned_count,
                    last_evaluated_key: answer.last_evaluated_key,
                    consumed_capacity: consumed.into_iter().next(),
                })
            }

            /// Returns a paginator, which requests each page after the caller has consumed the
            /// previous one.
            pub fn into_paginator(self) -> $paginator {
                $paginator { first: self }
            }
        }

        /// The pages of a request.
        #[derive(Clone, Debug)]
        #[must_use = "a paginator does nothing until it is sent"]
        pub struct $paginator {
            first: $builder,
        }

        impl $paginator {
            /// Sets the maximum number of items that a page reads, before the filter.
            pub fn page_size(mut self, items: u32) -> Self {
                self.first = self.first.limit(items);
                self
            }

            /// Returns single items instead of pages.
            pub fn items(self) -> Items<Self> {
                Items { pages: self }
            }

            /// Returns the pages as a stream. The timeout applies to each page. The stream ends
            /// after an error. A new request can continue at the `last_evaluated_key` of the last
            /// page.
            pub fn send(self) -> impl Stream<Item = Result<Page>> + Send + Unpin {
                Box::pin(stream::try_unfold(Some(self.first), |next| async move {
                    let Some(builder) = next else { return Ok(None) };
                    let page = builder.clone().send().await?;
                    let key = page.last_evaluated_key.clone();
                    let next = key.map(|key| builder.set_exclusive_start_key(Some(key)));
                    Ok(Some((page, next)))
                }))
            }
        }

        impl Items<$paginator> {
            /// Returns the items as a stream, which ends after an error.
            pub fn send(self) -> impl Stream<Item = Result<Item>> + Send + Unpin {
                let items = |page: Page| stream::iter(page.items.into_iter().map(Ok));
                Box::pin(self.pages.send().map_ok(items).try_flatten())
            }
        }
    };
}

/// The items of a paginator, without page boundaries.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use futures::TryStreamExt as _;
/// use stator_client::KeyType;
///
/// # let client = stator::in_memory().await?.client();
/// # let music = client.create_table().table_name("music");
/// # music.partition_key("artist", KeyType::S).sort_key("song", KeyType::S).send().await?;
/// # client.wait_until_active("music").await?;
/// # for song in ["Call Me Today", "Scared Of My Shadow", "Somewhere Down The Road"] {
/// #     let put = client.put_item().table_name("music").item("artist", "No One You Know");
/// #     put.item("song", song).send().await?;
/// # }
/// let mut songs = client
///     .query()
///     .table_name("music")
///     .key_condition_expression("artist = :a")
///     .expression_attribute_values(":a", "No One You Know")
///     .into_paginator()
///     .page_size(2)
///     .items()
///     .send();
/// let mut found = 0;
/// while let Some(song) = songs.try_next().await? {
///     println!("{:?}", song["song"]);
///     found += 1;
/// }
/// assert_eq!(found, 3);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a paginator does nothing until it is sent"]
pub struct Items<P> {
    pages: P,
}

paged! { QueryBuilder, QueryAnswer, QueryPaginator }
paged! { ScanBuilder, ScanAnswer, ScanPaginator }
