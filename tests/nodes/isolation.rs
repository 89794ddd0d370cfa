//! A node that reaches no other one refuses writes long before their deadline, and reports that they
//! were not applied.

use std::sync::Arc;
use std::time::Duration;

use stator::{Client, RetryPolicy};
use stator_model::ErrorKind;
use stator_model::error::Applied;
use tokio::time::{Instant, sleep};

use crate::cluster::{NODE_OF_OTHER_REGION, NODES, transport_to};
use crate::machine::World;
use crate::mutations::{TABLE, create_table};
use crate::scenario::{self, Step, Steps};

/// The timeout of each request. It is below the 10 s that it takes to detect a dead connection.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(9);
/// Long enough for a node to notice that it has no leader.
pub(crate) const NOTICE_TIME: Duration = Duration::from_secs(3);

/// Runs the scenario, and returns whether it passed.
pub(crate) fn run() -> bool {
    let result = scenario::run(0, None, operate);
    result.inspect_err(|why| println!("isolation FAILED: {why}")).is_ok()
}

async fn operate(world: Arc<World>, steps: Steps) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    let follower = create_table().await? % NODES + 1;
    let transport = transport_to(follower);
    let patient = Client::builder(transport.clone()).timeout(Duration::from_secs(30)).build();
    let once = Client::builder(transport).retry(RetryPolicy::never()).timeout(CALL_TIMEOUT).build();
    let isolate = |is_cut| world.network.cut_off(follower, 1..=NODES, is_cut);

    patient.put_item().table_name(TABLE).item("id", "early").send().await.map_err(text)?;
    isolate(true);
    sleep(NOTICE_TIME).await;
    for _ in 0..3 {
        let begun = Instant::now();
        let error = once.put_item().table_name(TABLE).item("id", "late").send().await.err();
        let outcome = error.as_ref().map(|error| (error.kind(), error.applied()));
        let took = begun.elapsed();
        if outcome != Some((ErrorKind::Unavailable, Applied::No)) || took >= CALL_TIMEOUT / 2 {
            return Err(format!("a write ended after {took:?} with the error {error:?}"));
        }
    }
    isolate(false);
    sleep(NOTICE_TIME).await;
    patient.put_item().table_name(TABLE).item("id", "next").send().await.map_err(text)?;
    let get = patient.get_item().table_name(TABLE).key("id", "late").consistent_read(true);
    match get.send().await.map_err(text)?.item {
        None => Ok(()),
        Some(item) => Err(format!("a refused write was applied: {item:?}")),
    }
}
