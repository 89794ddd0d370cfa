//! A leader's packets are dropped, but its connections stay open. Each request must end before the
//! nodes detect a dead connection, and the client does not retry.

use std::sync::Arc;

use futures::future::{join_all, try_join_all};
use stator::{AttributeValue, Client, Item, RetryPolicy};
use stator_model::ErrorKind;
use stator_model::error::Applied;
use tokio::time::{Instant, sleep};

use crate::cluster::{NODE_OF_OTHER_REGION, NODES, address, transport_to};
use crate::isolation::{CALL_TIMEOUT, NOTICE_TIME};
use crate::machine::World;
use crate::mutations::{TABLE, create_table, find_leader};
use crate::round::{connect, within};
use crate::scenario::{self, Step, Steps};

/// Runs a scenario, and returns whether it passed.
pub(crate) fn run<F>(operate: fn(Arc<World>, Steps) -> F) -> bool
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let result = scenario::run(0, None, operate);
    result.inspect_err(|why| println!("unreachable leader FAILED: {why}")).is_ok()
}

/// Reads of each kind find the new leader.
pub(crate) async fn reads(world: Arc<World>, steps: Steps) -> Result<(), String> {
    let (leader, clients) = prepare(steps).await?;
    world.network.cut_off(leader, 1..=NODES, true);
    try_join_all(clients.iter().map(read_in_each_way)).await?;
    rejoin(&world, leader).await
}

/// A write that was sent to the old leader has an unknown outcome. The next one succeeds.
pub(crate) async fn writes(world: Arc<World>, steps: Steps) -> Result<(), String> {
    let (leader, clients) = prepare(steps).await?;
    world.network.cut_off(leader, 1..=NODES, true);
    let start = Instant::now();
    for result in join_all(clients.iter().map(put)).await {
        let outcome = result.as_ref().err().map(|error| (error.kind(), error.applied()));
        if outcome != Some((ErrorKind::Uncertain, Applied::Unknown)) {
            return Err(format!("a write to the old leader ended with {result:?}"));
        }
    }
    // The client's own timeout gives the same error.
    if start.elapsed() >= CALL_TIMEOUT {
        return Err("a follower did not answer the write".to_owned());
    }
    for client in &clients {
        put(client).await.map_err(|error| format!("the new leader is not known: {error}"))?;
    }
    rejoin(&world, leader).await
}

/// Only one follower cannot reach the leader. The third node forwards its requests.
pub(crate) async fn partial_partition(world: Arc<World>, steps: Steps) -> Result<(), String> {
    let (leader, [client, _]) = prepare(steps).await?;
    let [follower, third] = followers_of(leader);
    world.network.cut_off(follower, [leader], true);
    sleep(NOTICE_TIME).await;
    put(&client).await.map_err(|error| format!("a write is not forwarded: {error}"))?;
    let count = get(&client).await.map_err(|error| format!("a read is not forwarded: {error}"))?;
    let (transport, _) = connect(&[address(third)])?;
    match (count, find_leader(&transport).await?) {
        (1, now) if now == leader => rejoin(&world, follower).await,
        (_, now) => Err(format!("read {count} items; the leader was {leader}, and is {now}")),
    }
}

fn followers_of(leader: u8) -> [u8; 2] {
    [leader % NODES + 1, (leader + 1) % NODES + 1]
}

/// Creates a table with one item. Returns its leader, and a client of each follower. The followers
/// have the table's record and a connection to the leader.
async fn prepare(steps: Steps) -> Result<(u8, [Client; 2]), String> {
    steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    let leader = create_table().await?;
    let clients = followers_of(leader).map(client_of);
    for client in &clients {
        let write = || async move { put(client).await.map_err(|error| error.to_string()) };
        within("a follower serves", write).await?;
    }
    match find_leader(&connect(&[address(leader)])?.0).await? {
        now if now == leader => Ok((leader, clients)),
        now => Err(format!("the leadership has moved from {leader} to {now} without a fault")),
    }
}

fn client_of(node: u8) -> Client {
    let client = Client::builder(transport_to(node));
    client.retry(RetryPolicy::never()).timeout(CALL_TIMEOUT).build()
}

/// Repairs the links of a node, which must then receive a write that it has missed.
async fn rejoin(world: &World, node: u8) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    let (writer, reader) = (&client_of(followers_of(node)[0]), &client_of(node));
    let write = || writer.put_item().table_name(TABLE).item("id", "missed").send();
    within("a write succeeds", || async { write().await.map(drop).map_err(text) }).await?;
    world.network.cut_off(node, 1..=NODES, false);
    within("the node catches up", || async {
        let read = reader.get_item().table_name(TABLE).key("id", "missed").consistent_read(false);
        let item = read.send().await.map_err(text)?.item;
        item.map(drop).ok_or_else(|| "the item is missing".to_owned())
    })
    .await
}

async fn put(client: &Client) -> Result<(), stator::Error> {
    client.put_item().table_name(TABLE).item("id", "song").send().await.map(drop)
}

/// Returns the number of items that a strongly consistent get finds.
async fn get(client: &Client) -> Result<usize, stator::Error> {
    let get = client.get_item().table_name(TABLE).key("id", "song").consistent_read(true);
    Ok(usize::from(get.send().await?.item.is_some()))
}

/// Sends four strongly consistent reads at once. Each must find the item.
async fn read_in_each_way(client: &Client) -> Result<(), String> {
    let query = client.query().table_name(TABLE).key_condition_expression("id = :id");
    let query = query.expression_attribute_values(":id", "song").consistent_read(true);
    let scan = client.scan().table_name(TABLE).consistent_read(true);
    let key = Item::from([("id".to_owned(), AttributeValue::from("song"))]);
    let batch = client.batch_get_item().key(TABLE, key);
    let (get, query, scan, batch) =
        futures::join!(get(client), query.send(), scan.send(), batch.send());
    let counts = [
        get.map_err(|error| format!("get: {error}"))?,
        query.map_err(|error| format!("query: {error}"))?.items.len(),
        scan.map_err(|error| format!("scan: {error}"))?.items.len(),
        batch.map_err(|error| format!("batch: {error}"))?.responses.values().flatten().count(),
    ];
    if counts == [1; 4] { Ok(()) } else { Err(format!("the reads found {counts:?} items")) }
}
