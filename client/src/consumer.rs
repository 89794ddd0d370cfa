//! Consumers: workers that share the changes of a table and remember their positions.
//!
//! A consumer does what a Lambda trigger does for DynamoDB Streams. It passes every change of a
//! table to a handler. Changes of one item arrive in order. Each change arrives once, or again
//! after a failure. Start any number of workers with the same consumer name, on any number of
//! machines, and they share the shards of the table's stream.
//!
//! A lease table in the same database has an item for each shard, which says who reads the shard
//! and how far. A worker renews the leases of its shards. If it stops doing so, other workers take
//! over its shards. A worker that has fewer shards than another one requests one from it.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use stator_client::consumer::Consumer;
//! use stator_client::{ItemChange, KeyType, StreamView};
//!
//! # let client = stator::in_memory().await?.client();
//! # let orders = client.create_table().table_name("orders").partition_key("id", KeyType::N);
//! # orders.stream(StreamView::NewImage).send().await?;
//! # client.wait_until_active("orders").await?;
//! # client.put_item().table_name("orders").item("id", 1).send().await?;
//! let (done, mut first) = tokio::sync::mpsc::channel(1);
//! let consumer = Consumer::new(&client, "orders", "mailer");
//! let stop = consumer.stopper();
//! let worker = tokio::spawn(consumer.run(move |changes: Vec<ItemChange>| {
//!     let done = done.clone();
//!     async move {
//!         for change in &changes {
//!             println!("{:?} of {:?}", change.event_name, change.keys);
//!         }
//!         // After an error, the same changes are passed again.
//!         done.send(changes.len()).await
//!     }
//! }));
//! assert_eq!(first.recv().await, Some(1));
//! stop.stop();
//! worker.await??;
//! # Ok(())
//! # }
//! ```

mod leases;
mod table;
mod worker;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::Client;
use crate::error::Result;
use crate::follow::Since;
use crate::request::stream::ItemChange;

/// The default lease duration. If a worker does not renew its leases for this long, other workers
/// take over its shards.
const LEASE_DEFAULT: Duration = Duration::from_secs(10);

/// A worker of a consumer. Each clone that is run is another worker, and the same [`Stopper`] stops
/// them all.
#[derive(Clone, Debug)]
#[must_use = "a consumer does nothing until it is run"]
pub struct Consumer {
    client: Client,
    table_name: String,
    name: String,
    lease_table: String,
    lease: Duration,
    since: Since,
    batch: Option<u32>,
    skips_missed: bool,
    stop: Arc<watch::Sender<bool>>,
}

/// Stops a worker from another task.
#[derive(Clone, Debug)]
pub struct Stopper(Arc<watch::Sender<bool>>);

impl Stopper {
    /// Stops the worker after the current batches, and releases its shards.
    pub fn stop(&self) {
        self.0.send_replace(true);
    }
}

impl Consumer {
    /// Creates a worker of the consumer `name` for the changes of a table. Workers of one consumer
    /// share the changes. Each consumer receives all of them.
    pub fn new(client: &Client, table_name: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            client: client.clone(),
            table_name: table_name.into(),
            name: name.into(),
            lease_table: "stator-consumers".to_owned(),
            lease: LEASE_DEFAULT,
            since: Since::Oldest,
            batch: None,
            skips_missed: false,
            stop: Arc::new(watch::channel(false).0),
        }
    }

    /// Sets the table that stores the leases. It is created if necessary. The default is
    /// `stator-consumers`.
    pub fn lease_table(mut self, name: impl Into<String>) -> Self {
        self.lease_table = name.into();
        self
    }

    /// Sets how long a worker may fail to renew its leases before others take over its shards. The
    /// default is 10 s. Leases are renewed while the handler runs, so it may take longer.
    pub fn lease(mut self, time: Duration) -> Self {
        self.lease = time;
        self
    }

    /// Sets where to start in shards that the consumer has never read. The default is the oldest
    /// available change.
    pub fn since(mut self, since: Since) -> Self {
        self.since = since;
        self
    }

    /// Sets the maximum number of changes in a batch, from 1 to 1,000. The default is 1,000. A
    /// batch that is repeated after an error has the same size.
    pub fn batch_size(mut self, changes: u32) -> Self {
        self.batch = Some(changes);
        self
    }

    /// Sets whether to continue with the oldest available change if changes were deleted before
    /// they were read. By default, that is an error.
    pub fn skip_missed(mut self, skip: bool) -> Self {
        self.skips_missed = skip;
        self
    }

    /// Returns a handle that stops this worker.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        Stopper(Arc::clone(&self.stop))
    }

    /// Passes batches of changes to the handler until the worker is stopped, or until the stream
    /// was disabled and all of it was read. Batches of different shards run concurrently. If the
    /// handler returns an error, the same batch is repeated after an increasing pause, and later
    /// changes of its shard wait. So a handler should log errors, and set aside changes that it can
    /// never process.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the table has no stream, `TrimmedDataAccessException` if
    /// changes were deleted before they were read.
    pub async fn run<E, F>(
        self,
        handler: impl Fn(Vec<ItemChange>) -> F + Send + Sync + 'static,
    ) -> Result<()>
    where
        E: Send,
        F: Future<Output = std::result::Result<(), E>> + Send,
    {
        worker::run(self, handler).await
    }
}
