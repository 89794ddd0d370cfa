//! The requests of an application. All enter at one node, which forwards them to the leaders.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::{join_all, try_join_all};
use stator::{Client, GlobalIndex, GrpcTransport, Item, KeyType};
use stator_model::sync::Mutex;
use stator_test_support::keys::key_per_partition;
use tokio::time::sleep;

use super::topology::CELL;
use crate::round::within;
use crate::vectors::text;

pub(super) const INDEX: &str = "by_n";
/// The table that prefers a zone for its leaders.
pub(super) const MUSIC: &str = "music";
pub(super) const PARTITIONS: u32 = 2;

pub(super) struct Application {
    pub(super) client: Client,
    /// Has a short timeout, so that a put into a lost zone is soon repeated.
    writer: Client,
    /// One key for each partition, also after a split.
    keys: Vec<String>,
    last_number: AtomicU64,
    /// The table and the sort key of each acknowledged put. No two puts have the same item.
    acknowledged: Mutex<BTreeSet<(String, u64)>>,
}

fn number_of(item: &Item) -> Option<u64> {
    item.get("n")?.as_n()?.to_u64()
}

impl Application {
    pub(super) fn new(transport: &GrpcTransport, round_trip: Duration) -> Self {
        let client = |timeout| Client::builder(transport.clone()).timeout(timeout).build();
        Self {
            client: client(Duration::from_secs(15)),
            writer: client(Duration::from_millis(500) + 6 * round_trip),
            keys: key_per_partition(2 * PARTITIONS),
            last_number: AtomicU64::new(0),
            acknowledged: Mutex::default(),
        }
    }

    /// Creates a table. Its name decides its placement, and whether it has an index.
    pub(super) async fn create(&self, table: &str) -> Result<(), String> {
        let create = self.client.create_table().table_name(table).partitions(PARTITIONS);
        let create = create.partition_key("id", KeyType::S).sort_key("n", KeyType::N);
        let create = match table {
            MUSIC => create.leader_zone("a"),
            CELL => create.label(CELL).global_index(GlobalIndex::new(INDEX, "n", KeyType::N)),
            _ if table.starts_with(CELL) => create.label(CELL),
            _ => create,
        };
        create.send().await.map_err(|error| format!("CreateTable of {table}: {error}"))?;
        self.client.wait_until_active(table).await.map_err(text)
    }

    fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, Relaxed) + 1
    }

    async fn put(&self, table: &str, id: &str) -> Result<(), String> {
        let number = self.next_number();
        let put = self.writer.put_item().table_name(table).item("id", id).item("n", number);
        put.send().await.map_err(|error| format!("a put of {id} into {table}: {error}"))?;
        self.acknowledged.lock().insert((table.to_owned(), number));
        Ok(())
    }

    /// Returns when each partition of these tables has acknowledged a put.
    pub(super) async fn write_everywhere(&self, tables: &[&str]) -> Result<(), String> {
        let mut puts = Vec::new();
        for table in tables {
            for id in &self.keys {
                puts.push(self.put_with_retries(table, id));
            }
        }
        try_join_all(puts).await.map(drop)
    }

    async fn put_with_retries(&self, table: &str, id: &str) -> Result<(), String> {
        within("a partition takes writes", || self.put(table, id)).await
    }

    /// Runs `count` writers on the first `keys` keys until it is cancelled.
    pub(super) async fn load(&self, table: &str, count: u32, keys: usize, pause: Duration) {
        let mut writers = Vec::new();
        for writer in 0..count {
            writers.push(async move {
                // Puts that arrive together would share an entry.
                sleep(writer * Duration::from_millis(3)).await;
                for turn in 0..usize::MAX {
                    // Only acknowledged puts must survive.
                    _ = self.put(table, &self.keys[turn % keys]).await;
                    sleep(pause).await;
                }
            });
        }
        join_all(writers).await;
    }

    pub(super) fn acknowledged_puts(&self) -> usize {
        self.acknowledged.lock().len()
    }

    /// Writes to two tables in a transaction, and reads that in each strongly consistent way. Only
    /// the client itself repeats a request.
    pub(super) async fn transact_and_read(&self) -> Result<(), String> {
        let (client, number) = (&self.client, self.next_number());
        let (mut write, mut read) = (client.transact_write_items(), client.transact_get_items());
        for table in [MUSIC, CELL] {
            write =
                write.put(client.put_item().table_name(table).item("id", "t").item("n", number));
            read = read.get(client.get_item().table_name(table).key("id", "t").key("n", number));
        }
        write.send().await.map_err(|error| format!("TransactWriteItems: {error}"))?;
        self.acknowledged.lock().extend([MUSIC, CELL].map(|table| (table.to_owned(), number)));

        let query = client.query().table_name(CELL).index_name(INDEX).consistent_read(true);
        let query = query.key_condition_expression("n = :n");
        let page = query.expression_attribute_values(":n", number).send().await;
        let indexed = page.map_err(|error| format!("a strong read of the index: {error}"))?.items;
        let get = client.get_item().table_name(CELL).key("id", "t").key("n", number);
        let got = get.consistent_read(true).send().await;
        let got = got.map_err(|error| format!("a strong get: {error}"))?.item;
        let both = read.send().await.map_err(|error| format!("TransactGetItems: {error}"))?.items;
        let found = indexed.iter().chain(&got).chain(both.iter().flatten());
        if found.map(number_of).eq([Some(number); 4]) {
            return Ok(());
        }
        Err(format!("item {number}: index {indexed:?}, get {got:?}, transaction {both:?}"))
    }

    /// Checks that a table or its index has every acknowledged put.
    pub(super) async fn check_puts(&self, table: &str, index: Option<&str>) -> Result<(), String> {
        let mut missing = self.acknowledged.lock().clone();
        let mut scan = self.client.scan().table_name(table).consistent_read(index.is_none());
        if let Some(index) = index {
            scan = scan.index_name(index);
        }
        let items = scan.into_paginator().items().send().try_collect().await;
        let items: Vec<Item> = items.map_err(|error| format!("a scan of {table}: {error}"))?;
        let stored: BTreeSet<u64> = items.iter().filter_map(number_of).collect();
        missing.retain(|(name, number)| name == table && !stored.contains(number));
        if missing.is_empty() { Ok(()) } else { Err(format!("lost puts: {missing:?}")) }
    }
}
