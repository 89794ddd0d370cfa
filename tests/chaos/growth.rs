//! Grows the table of the bank and the callers, so that its partitions split by size under faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::TryStreamExt as _;
use stator::{Client, Item};
use stator_test_support::wait::Wait;
use stator_test_workload::callers::TABLE;
use tokio::task::JoinHandle;

use crate::bank::{connect, persist};
use crate::{CALL, PARTITIONS};

pub(crate) const SPLIT_SIZE: &str = "1MiB";

/// The start of the partition keys of the added items.
const PREFIX: &str = "growth-";
const ITEM_BYTES: usize = 32 << 10;
/// Few large keys fill the partitions unevenly, so that they split at different times.
const ITEMS_PER_KEY: usize = 8;
/// These items are written without pauses. They fill the first partitions.
const FIRST_ITEMS: usize = (4 << 20) / ITEM_BYTES;
/// Limits the data that each new node must copy.
const ITEMS_MAX: usize = (48 << 20) / ITEM_BYTES;
const PAUSE: Duration = Duration::from_millis(100);

/// The running writer.
pub(crate) struct Growth {
    client: Client,
    is_stopped: Arc<AtomicBool>,
    writer: JoinHandle<Result<usize, String>>,
}

impl Growth {
    pub(crate) fn start(endpoints: &[String]) -> Self {
        let client = connect(endpoints, true, CALL);
        let is_stopped = Arc::new(AtomicBool::new(false));
        let writer = tokio::spawn(write_items(client.clone(), is_stopped.clone()));
        Self { client, is_stopped, writer }
    }

    /// Stops the writer and the splits after the last fault. Returns the number of partitions.
    ///
    /// # Errors
    /// No partition has split, a split does not end, or the table lacks or repeats an item.
    pub(crate) async fn finish(self) -> Result<u32, String> {
        self.is_stopped.store(true, Ordering::Relaxed);
        let partitions = stop_splits(&self.client).await?;
        let written = self.writer.await.expect("the writer does not panic")?;
        if partitions <= PARTITIONS {
            return Err(format!("no split after {written} items of {ITEM_BYTES} bytes"));
        }
        check_items(&self.client, written).await?;
        println!("  growth: {written} items, {} splits", partitions - PARTITIONS);
        Ok(partitions)
    }
}

/// Returns the number of items. Each put is repeated until it succeeds, so all of them must exist.
async fn write_items(client: Client, is_stopped: Arc<AtomicBool>) -> Result<usize, String> {
    let mut written = 0;
    while written < ITEMS_MAX && !is_stopped.load(Ordering::Relaxed) {
        let id = format!("{PREFIX}{}", written / ITEMS_PER_KEY);
        let put = client.put_item().table_name(TABLE).item("id", id);
        let put = put.item("part", written.to_string()).item("pad", "x".repeat(ITEM_BYTES));
        persist("cannot grow the table", || put.clone().send()).await?;
        written += 1;
        if written > FIRST_ITEMS {
            tokio::time::sleep(PAUSE).await;
        }
    }
    Ok(written)
}

/// Disables automatic splits, waits for those in progress, and returns the number of partitions.
async fn stop_splits(client: &Client) -> Result<u32, String> {
    let disable = || client.update_splits().table_name(TABLE).automatic(false).send();
    persist("cannot disable splits", disable).await?;
    let wait = Wait::start().every_ms(100);
    loop {
        let describe = || client.describe_splits().table_name(TABLE).send();
        let splits = persist("cannot describe the splits", describe).await?;
        if splits.splitting == 0 {
            return Ok(splits.partitions);
        }
        wait.try_again(format!("a split does not end: {splits:?}"))?.await;
    }
}

/// Checks that a scan returns each written item once.
async fn check_items(client: &Client, written: usize) -> Result<(), String> {
    let scan = client.scan().table_name(TABLE).filter_expression("begins_with(id, :p)");
    let scan = scan.expression_attribute_values(":p", PREFIX).consistent_read(true);
    let scan = || scan.clone().into_paginator().items().send().try_collect::<Vec<Item>>();
    let items = persist("cannot read the added items", scan).await?;
    let mut found: Vec<usize> =
        items.iter().filter_map(|item| item.get("part")?.as_s()?.parse().ok()).collect();
    found.sort_unstable();
    if found.iter().copied().eq(0..written) {
        Ok(())
    } else {
        Err(format!("{written} items were added, but a scan returns {found:?}"))
    }
}
