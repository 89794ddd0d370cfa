//! A node that does not reach the catalog cannot know whether a table has a new shard or index. It
//! must not answer that they are missing, because clients would not retry.

use std::sync::Arc;
use std::time::Duration;

use stator::{Client, RetryPolicy};
use stator_model::ErrorKind;
use stator_model::stream::ShardId;
use tokio::time::sleep;

use crate::cluster::{NODE_OF_OTHER_REGION, NODES, transport_to};
use crate::machine::World;
use crate::scenario::{self, Step, Steps};

const TABLE: &str = "music";

/// Runs the scenario, and returns whether it passed.
pub(crate) fn run() -> bool {
    let result = scenario::run(0, None, operate);
    result.inspect_err(|why| println!("outdated record FAILED: {why}")).is_ok()
}

async fn operate(world: Arc<World>, steps: Steps) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    let client = Client::builder(transport_to(1)).retry(RetryPolicy::never()).build();
    scenario::create_with_stream(&client, TABLE).await?;
    let mut streams = client.list_streams().table_name(TABLE).send().await.map_err(text)?.streams;
    let arn = streams.pop().ok_or("the table has no stream")?.stream_arn;

    expect_refusals(&client, &arn, [ErrorKind::ResourceNotFound, ErrorKind::Validation]).await?;
    world.network.cut_off(1, 1..=NODES, true);
    // The node may have led the catalog, with a lease.
    sleep(Duration::from_secs(3)).await;
    expect_refusals(&client, &arn, [ErrorKind::Unavailable; 2]).await
}

/// Reads a shard and an index that the table does not have.
async fn expect_refusals(client: &Client, arn: &str, kinds: [ErrorKind; 2]) -> Result<(), String> {
    let shard = client.get_shard_iterator().stream_arn(arn).shard_id(ShardId(7).to_string());
    let index = client.scan().table_name(TABLE).index_name("newer");
    let errors = [shard.send().await.err(), index.send().await.err()];
    let is_expected =
        errors.each_ref().map(|it| it.as_ref().map(|it| it.kind())) == kinds.map(Some);
    if is_expected { Ok(()) } else { Err(format!("{errors:?} instead of {kinds:?}")) }
}
