//! The client: a transport, a retry policy and a timeout.

use std::sync::Arc;
use std::time::Duration;

use stator_model::api::{
    AnswerDetails, ConsumedCapacity, Operation, RequestOptions, ReturnConsumedCapacity,
};
use stator_model::backoff::Backoff;
use stator_model::error::{Applied, ErrorKind};
use stator_model::schema::{IndexStatus, TableStatus};
use stator_proto::operation::Effect;
use tokio::time::{Instant, sleep};

pub use self::builder::ClientBuilder;
use self::layer::Layer;
use crate::entropy::Entropy;
use crate::error::Result;
use crate::retry::{Decision, RetryPolicy};
use crate::transport::Transport;

mod attempts;
mod builder;
pub(crate) mod layer;
#[cfg(test)]
pub(crate) mod tests;

/// The default timeout of a call, which includes all attempts.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// A client of a Stator database. It is cheap to clone, and clones share connections and routes.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use stator_client::{Client, KeyType};
///
/// let client = Client::connect("http://127.0.0.1:7400")?;
/// # // Here it is a database in this process.
/// # let client = stator::in_memory().await?.client();
/// client
///     .create_table()
///     .table_name("music")
///     .partition_key("artist", KeyType::S)
///     .sort_key("song", KeyType::S)
///     .send()
///     .await?;
/// client.wait_until_active("music").await?;
///
/// client
///     .put_item()
///     .table_name("music")
///     .item("artist", "No One You Know")
///     .item("song", "Call Me Today")
///     .item("year", 2015)
///     .condition_expression("attribute_not_exists(artist)")
///     .send()
///     .await?;
///
/// let got = client
///     .get_item()
///     .table_name("music")
///     .key("artist", "No One You Know")
///     .key("song", "Call Me Today")
///     .send()
///     .await?;
/// assert_eq!(got.item.unwrap_or_default()["year"], 2015.into());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    transport: Arc<dyn Transport>,
    /// Receives all calls in the place of the transport.
    layer: Option<Arc<dyn Layer>>,
    retry: RetryPolicy,
    timeout: Duration,
    entropy: Entropy,
}

/// Settings of one call that differ from the client's.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallSettings {
    pub(crate) timeout: Option<Duration>,
    pub(crate) resend_uncertain: Option<bool>,
    pub(crate) is_single_attempt: bool,
    pub(crate) capacity: ReturnConsumedCapacity,
}

impl Client {
    /// Creates a client with the default settings that sends requests through this transport.
    #[must_use]
    pub fn new(transport: impl Transport) -> Self {
        Self::builder(transport).build()
    }

    /// Starts to build a client that sends requests through this transport.
    pub fn builder(transport: impl Transport) -> ClientBuilder {
        ClientBuilder {
            transport: Arc::new(transport),
            retry: RetryPolicy::default(),
            timeout: TIMEOUT_DEFAULT,
        }
    }

    /// Sends a typed request, retries it if necessary, and returns the answer. Use it for requests
    /// of [`api`](crate::api), or to receive items in their encoded form.
    ///
    /// In a typed `GetItem` or `KeysAndAttributes`, `consistent_read` is false by default, as in
    /// DynamoDB. The request builders set it to true by default.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::KeyType;
    /// use stator_client::api::ListTables;
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # let music = client.create_table().table_name("music");
    /// # music.partition_key("artist", KeyType::S).sort_key("song", KeyType::S).send().await?;
    /// # client.wait_until_active("music").await?;
    /// let page = client.execute(ListTables::default()).await?;
    /// assert_eq!(page.table_names, ["music"]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error of the database, or `UnavailableException` if no node can be reached.
    pub async fn execute<O: Operation>(&self, request: O) -> Result<O::Answer> {
        self.call(request, CallSettings::default()).await
    }

    /// Sends a typed request like [`execute`](Client::execute), and also returns the capacity that
    /// it consumed, by table. The outputs of request builders contain it, if it was requested with
    /// `return_consumed_capacity`.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::api::BatchWriteItem;
    /// use stator_client::{Item, KeyType, ReturnConsumedCapacity, put};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # client.create_table().table_name("numbers").partition_key("id", KeyType::N).send().await?;
    /// # client.wait_until_active("numbers").await?;
    /// let writes = (0..5).map(|n| put(Item::from([("id".to_owned(), n.into())]))).collect();
    /// let request_items = [("numbers".to_owned(), writes)].into();
    /// let batch = BatchWriteItem { request_items, ..BatchWriteItem::default() };
    /// let (_, consumed) = client.execute_with_capacity(batch, ReturnConsumedCapacity::Total).await?;
    /// assert_eq!(consumed[0].capacity_units, 5.0);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The errors of [`execute`](Client::execute).
    pub async fn execute_with_capacity<O: Operation>(
        &self,
        request: O,
        level: ReturnConsumedCapacity,
    ) -> Result<(O::Answer, Vec<ConsumedCapacity>)> {
        let settings = CallSettings { capacity: level, ..CallSettings::default() };
        self.call_with_capacity(request, settings).await
    }

    /// Sends a typed request like [`execute`](Client::execute), with further options. Also returns
    /// the details that they ask for.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::api::{RequestOptions, Scan};
    /// use stator_client::{KeyType, ReturnConsumedCapacity};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # client.create_table().table_name("numbers").partition_key("id", KeyType::N).send().await?;
    /// let scan = Scan { table_name: "numbers".into(), ..Scan::default() };
    /// let options = RequestOptions::new().with_consumed_capacity(ReturnConsumedCapacity::Total);
    /// let (_, details) = client.execute_with(scan, options).await?;
    /// assert_eq!(details.consumed_capacity[0].table_name, "numbers");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The errors of [`execute`](Client::execute).
    pub async fn execute_with<O: Operation>(
        &self,
        request: O,
        options: RequestOptions,
    ) -> Result<(O::Answer, AnswerDetails)> {
        self.call_with(request, options, CallSettings::default()).await
    }

    /// Waits up to a minute until a table accepts requests.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::{KeyType, TableStatus};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// client.create_table().table_name("music").partition_key("artist", KeyType::S).send().await?;
    /// client.wait_until_active("music").await?;
    /// let table = client.describe_table().table_name("music").send().await?.table;
    /// assert_eq!(table.status, TableStatus::Active);
    ///
    /// let unknown = client.wait_until_active("musik").await.expect_err("the table does not exist");
    /// assert!(unknown.is_resource_not_found());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the table does not exist, `DeadlineExceededException` if it
    /// is not ready after a minute.
    pub async fn wait_until_active(&self, table_name: impl Into<String>) -> Result<()> {
        let table_name = table_name.into();
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(500));
        loop {
            let described = self.describe_table().table_name(table_name.clone()).send().await?;
            if matches!(described.table.status, TableStatus::Active | TableStatus::Updating) {
                return Ok(());
            }
            let pause = backoff.next_pause();
            if Instant::now() + pause > deadline {
                let status = described.table.status.name();
                let text = format!("The table {table_name} is still {status}");
                return Err(stator_model::Error::new(ErrorKind::DeadlineExceeded, text).into());
            }
            sleep(pause).await;
        }
    }

    /// Waits until a table has been deleted, and its name can be used again. The wait has no time
    /// limit.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::KeyType;
    ///
    /// # let client = stator::in_memory().await?.client();
    /// # client.create_table().table_name("music").partition_key("artist", KeyType::S).send().await?;
    /// # client.wait_until_active("music").await?;
    /// client.delete_table().table_name("music").send().await?;
    /// client.wait_until_deleted("music").await?;
    /// client.create_table().table_name("music").partition_key("artist", KeyType::S).send().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `ResourceInUseException` if the table exists and is not being deleted.
    pub async fn wait_until_deleted(&self, table_name: impl Into<String>) -> Result<()> {
        let table_name = table_name.into();
        let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(500));
        loop {
            let status = match self.describe_table().table_name(table_name.clone()).send().await {
                Ok(found) => found.table.status,
                Err(error) if error.is_resource_not_found() => return Ok(()),
                Err(error) => return Err(error),
            };
            if status != TableStatus::Deleting {
                let text =
                    format!("The table {table_name} is {}, not being deleted", status.name());
                return Err(stator_model::Error::new(ErrorKind::ResourceInUse, text).into());
            }
            sleep(backoff.next_pause()).await;
        }
    }

    /// Waits until a global or vector index contains all items of its table and can be read. The
    /// wait has no time limit, but ends if the table cannot be described.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the table or the index does not exist.
    pub async fn wait_until_indexed(
        &self,
        table_name: impl Into<String>,
        index_name: &str,
    ) -> Result<()> {
        let table_name = table_name.into();
        let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
        loop {
            let described = self.describe_table().table_name(table_name.clone()).send().await?;
            let mut indexes = described.table.global_indexes.iter();
            let mut status = indexes.find(|it| it.index.name == index_name).map(|it| it.status);
            if status.is_none() {
                let vector = self.vector_indexes(&table_name).await?;
                status = vector.iter().find(|it| it.index.name == index_name).map(|it| it.status);
            }
            match status {
                Some(IndexStatus::Active) => return Ok(()),
                Some(IndexStatus::Creating) => {}
                Some(IndexStatus::Deleting) | None => {
                    let text = format!("The table {table_name} has no index {index_name}");
                    let error = stator_model::Error::new(ErrorKind::ResourceNotFound, text);
                    return Err(error.into());
                }
            }
            sleep(backoff.next_pause()).await;
        }
    }

    pub(crate) async fn call<O: Operation>(
        &self,
        request: O,
        settings: CallSettings,
    ) -> Result<O::Answer> {
        Ok(self.call_with_capacity(request, settings).await?.0)
    }

    /// Sends a request. Returns the answer and the consumed capacity by table, which is empty
    /// unless the settings ask for it.
    pub(crate) async fn call_with_capacity<O: Operation>(
        &self,
        request: O,
        settings: CallSettings,
    ) -> Result<(O::Answer, Vec<ConsumedCapacity>)> {
        let wanted = RequestOptions::new().with_consumed_capacity(settings.capacity);
        let (answer, details) = self.call_with(request, wanted, settings).await?;
        Ok((answer, details.consumed_capacity))
    }

    async fn call_with<O: Operation>(
        &self,
        request: O,
        wanted: RequestOptions,
        settings: CallSettings,
    ) -> Result<(O::Answer, AnswerDetails)> {
        let (answer, details) = self.attempts(request.into(), wanted, settings).await?;
        let answer = O::answer(answer).ok_or_else(|| {
            let error = stator_model::Error::internal("The answer belongs to another operation");
            error.with_applied(Applied::Unknown)
        })?;
        Ok((answer, details))
    }

    /// Generates a unique name.
    pub(crate) fn new_name(&self) -> String {
        self.shared.entropy.request_id().to_string()
    }

    /// The pause before the unprocessed rest of a batch is sent again. `None` after the last
    /// attempt.
    pub(crate) fn batch_pause(&self, attempt: u32) -> Option<Duration> {
        let error = stator_model::Error::new(ErrorKind::Throttling, "unprocessed");
        let jitter = self.shared.entropy.fraction();
        match self.shared.retry.decide(&error, Effect::Write, attempt, Duration::MAX, jitter) {
            Decision::Wait(pause) => Some(pause),
            Decision::Stop => None,
        }
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Shared { retry, timeout, .. } = &*self.shared;
        f.debug_struct("Client")
            .field("retry", retry)
            .field("timeout", timeout)
            .finish_non_exhaustive()
    }
}
