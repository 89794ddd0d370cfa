//! A truncation keeps calls and tokens, at whichever moment all nodes crash.

use stator::Client;
use stator_test_support::keys::key_per_partition;
use tokio::time::{Instant, sleep};

use super::call::{Call, SENT, VALUE, read};
use super::{RETRY, connect_to_all, prepare, split_table};
use crate::cluster::NODES;
use crate::mutations::TABLE;
use crate::round::within;
use crate::scenario::{self, Step, Steps};

/// The crashes divide the time of a truncation into so many parts.
const MOMENTS: u32 = 12;

/// Returns whether no call is applied again.
pub(crate) fn run() -> bool {
    let result = scenario::run(0, None, |_, steps| operate(steps));
    result.inspect_err(|why| println!("calls through truncations FAILED: {why}")).is_ok()
}

async fn operate(steps: Steps) -> Result<(), String> {
    prepare(&steps).await?;
    split_table().await?;
    let ((_, client), keys) = (connect_to_all()?, key_per_partition(2));
    let begun = Instant::now();
    truncate(&client).await?;
    let duration = begun.elapsed();

    for moment in 1..MOMENTS {
        let add = Call::add(&format!("add-{moment}"), &keys[0]);
        let transfer = Call::transfer(&format!("token-{moment}"), &keys[1], &keys[0]);
        let answer = add.succeed(1, 1).await?;
        transfer.succeed(2, 1).await?;
        let crash = async {
            sleep(duration * moment / MOMENTS).await;
            steps.lock().extend((1..=NODES).map(Step::Crash).chain((1..=NODES).map(Step::Restart)));
        };
        let (truncated, ()) = futures::join!(truncate(&client), crash);
        truncated?;

        // A first attempt is a new call, which only the token identifies.
        transfer.succeed(3, 1).await?;
        let is_same = add.succeed(2, RETRY).await? == answer;
        let counts = [read(1, &keys[0], VALUE).await?, read(1, &keys[1], SENT).await?];
        if !is_same || counts != [0, 0] {
            return Err(format!("the counters are {counts:?} after crash {moment}"));
        }
        // This fails if a partition has a gap.
        Call::add(&format!("new-{moment}"), "other").succeed(3, RETRY).await?;
    }
    Ok(())
}

async fn truncate(client: &Client) -> Result<(), String> {
    let truncate = || async {
        client.truncate_table().table_name(TABLE).send().await.map_err(|it| it.to_string())?;
        client.wait_until_active(TABLE).await.map_err(|it| it.to_string())
    };
    within("the table is truncated", truncate).await
}
