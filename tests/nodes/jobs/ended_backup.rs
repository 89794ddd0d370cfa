//! A user deletes a backup that waits for the store. Its table must not wait for the store any more.

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use tokio::time::sleep;

use super::store::FailingStore;
use crate::cluster::NODE_OF_OTHER_REGION;
use crate::round::within;
use crate::scenario::{self, Step, Steps};
use crate::unrecorded_split::client_of;
use crate::vectors::text;

const TABLE: &str = "songs";

/// Runs the scenario, and returns whether it passed.
pub(crate) fn run() -> bool {
    let store = FailingStore::without_faults();
    let objects: Arc<dyn ObjectStore> = Arc::new(store.clone());
    let result = scenario::run(0, Some(&objects), |_, steps| operate(steps, store));
    result.inspect_err(|why| println!("ended backup FAILED: {why}")).is_ok()
}

async fn operate(steps: Steps, store: FailingStore) -> Result<(), String> {
    steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    let client = client_of(1);
    scenario::create_with_stream(&client, TABLE).await?;
    store.refuse_puts(Some("/archives/"));
    let create = client.create_backup().table_name(TABLE).backup_name("stuck");
    let arn = create.send().await.map_err(text)?.backup_arn;

    // The deletion changes the table's record, which the controller then fails to describe.
    store.refuse_all_puts(true);
    client.delete_table().table_name(TABLE).send().await.map_err(text)?;
    let is_gone = || async {
        match client.describe_table().table_name(TABLE).send().await {
            Err(error) if error.is_resource_not_found() => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    sleep(Duration::from_secs(10)).await;
    if is_gone().await.is_ok() {
        return Err("the table has not waited for its backup".to_owned());
    }
    client.delete_backup().backup_arn(arn).send().await.map_err(text)?;
    within("the table is deleted", is_gone).await
}
