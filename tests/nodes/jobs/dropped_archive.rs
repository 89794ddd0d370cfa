//! Two tables split while the backup store refuses their uploads, and one then turns recovery off.
//! Its parent must give up. The other parent must retry, so that its table has no gap (R74).

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use object_store::ObjectStore;
use stator::Client;
use tokio::time::sleep;

use super::store::FailingStore;
use crate::cluster::{NODE_OF_OTHER_REGION, Prepare};
use crate::round::within;
use crate::scenario::{self, Step, Steps};
use crate::unrecorded_split::client_of;
use crate::vectors::text;

const KEPT: &str = "kept";
const DROPPED: &str = "dropped";
/// A parent retries several times in this period.
const WATCH: Duration = Duration::from_secs(5);

/// Runs the scenario, and returns whether it passed.
pub(crate) fn run() -> bool {
    let store = FailingStore::without_faults();
    let objects: Arc<dyn ObjectStore> = Arc::new(store.clone());
    let prepare: Prepare =
        Box::new(|_, config, _, _| config.backup_interval = Duration::from_secs(1));
    let result = scenario::run_prepared(0, Some(&objects), prepare, |_, it| operate(it, store));
    result.inspect_err(|why| println!("dropped archive FAILED: {why}")).is_ok()
}

async fn operate(steps: Steps, store: FailingStore) -> Result<(), String> {
    steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    let client = client_of(1);
    try_join_all([KEPT, DROPPED].map(|table| create(&client, table))).await?;
    store.refuse_puts(true);
    try_join_all([KEPT, DROPPED].map(|table| split(&client, table))).await?;
    expect_calls(&store, [true, true]).await?;

    let disable = client.update_continuous_backups().table_name(DROPPED).enabled(false);
    disable.send().await.map_err(text)?;
    within("one parent gives up", || expect_calls(&store, [true, false])).await?;
    store.refuse_puts(false);
    await_upload(&client, KEPT).await
}

/// Creates a table with recovery. Its stream keeps a split parent.
async fn create(client: &Client, table: &str) -> Result<(), String> {
    scenario::create_with_stream(client, table).await?;
    let enable = client.update_continuous_backups().table_name(table).enabled(true);
    enable.send().await.map_err(text)?;
    await_upload(client, table).await
}

async fn split(client: &Client, table: &str) -> Result<(), String> {
    // A stream that began before the cluster reached its newest format is fixed.
    client.update_splits().table_name(table).release_streams(true).send().await.map_err(text)?;
    client.split_table().table_name(table).partitions(2).send().await.map_err(text)?;
    let has_split = || async {
        let state = client.describe_splits().table_name(table).send().await.map_err(text)?;
        if state.wanted_partitions.is_none() { Ok(()) } else { Err(format!("{state:?}")) }
    };
    within("the table splits", has_split).await
}

/// Waits until this moment can be restored, without a gap before it.
async fn await_upload(client: &Client, table: &str) -> Result<(), String> {
    let now_ms = stator_machine::wall_ms();
    let is_covered = || async {
        let describe = client.describe_continuous_backups().table_name(table);
        let state = describe.send().await.map_err(text)?;
        let is_whole = state.latest_ms >= now_ms && state.gap_to_ms.is_none();
        if is_whole { Ok(()) } else { Err(format!("{state:?}")) }
    };
    within("recovery covers the present", is_covered).await
}

/// Checks whether the nodes call the store for the kept table, and for the dropped one.
async fn expect_calls(store: &FailingStore, expected: [bool; 2]) -> Result<(), String> {
    let earlier = store.call_count();
    sleep(WATCH).await;
    let calls = store.calls().split_off(earlier);
    let found = [KEPT, DROPPED].map(|table| calls.iter().any(|it| it.name.contains(table)));
    if found == expected { Ok(()) } else { Err(format!("{found:?}, not {expected:?}: {calls:?}")) }
}
