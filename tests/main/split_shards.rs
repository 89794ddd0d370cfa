//! Readers of a stream whose shards split. A transport scripts the splits: it shows the four shards
//! of a disabled stream as a family, and lists children only after their parent has ended.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use stator::api::StreamStatus;
use stator::consumer::Consumer;
use stator::transport::BoxFuture;
use stator::{
    Answer, CallOptions, Client, ItemChange, KeyType, ModelError, Request, Since, StreamView,
    Transport,
};
use stator_model::ErrorKind;
use stator_model::stream::{SequenceNumber, ShardIterator};
use stator_model::sync::Mutex;

const ITEMS: i64 = 40;
/// The parent of each shard.
const PARENTS: [Option<usize>; 4] = [None, Some(0), Some(0), Some(1)];
/// The first sequence number of each child. It precedes all real changes.
const FIRST: SequenceNumber = SequenceNumber { index: 1, ordinal: 0 };

struct Splitting {
    client: Client,
    /// The ids of the shards, and the items in each.
    shards: Vec<(String, BTreeSet<i64>)>,
    ended: Mutex<BTreeSet<usize>>,
    /// Whether all shards are listed from the start.
    has_split: bool,
    /// The shard whose first changes are trimmed.
    trimmed: Mutex<Option<usize>>,
}

impl Splitting {
    async fn answer(&self, request: &Request) -> stator::Result<Answer> {
        macro_rules! send {
            ($($name:ident)*) => {
                match request.clone() {
                    $(Request::$name(it) => Answer::$name(self.client.execute(it).await?),)*
                    other => panic!("{other:?}"),
                }
            };
        }
        if let Request::GetShardIterator(request) = request
            && request.sequence_number == Some(FIRST.to_string())
            && self.trimmed.lock().is_some_and(|at| self.shards[at].0 == request.shard_id)
        {
            return Err(ModelError::new(ErrorKind::TrimmedDataAccess, "trimmed").into());
        }
        let mut answer = send!(
            CreateTable DescribeTable DescribeTimeToLive UpdateTimeToLive GetItem PutItem Query
            ListStreams DescribeStream GetShardIterator GetRecords
        );
        let mut ended = self.ended.lock();
        match (request, &mut answer) {
            (Request::GetRecords(request), Answer::GetRecords(page)) => {
                let iterator: ShardIterator = request.shard_iterator.parse().expect("valid");
                let shard =
                    self.shards.iter().position(|(id, _)| *id == iterator.shard.to_string());
                ended.extend(shard.filter(|_| page.next_shard_iterator.is_none()));
            }
            (_, Answer::DescribeStream(answer)) => {
                answer.stream.status = StreamStatus::Enabled;
                let has_ended = |at: usize| self.has_split || ended.contains(&at);
                let shards = std::mem::take(&mut answer.stream.shards).into_iter().zip(PARENTS);
                for (at, (mut shard, parent)) in shards.enumerate() {
                    shard.parent_shard_id = parent.map(|parent| self.shards[parent].0.clone());
                    if parent.is_some() {
                        shard.starting_sequence_number = Some(FIRST.to_string());
                    }
                    shard.ending_sequence_number.take_if(|_| !has_ended(at));
                    answer.stream.shards.extend(parent.is_none_or(has_ended).then_some(shard));
                }
                answer.stream.shards.reverse();
            }
            _ => {}
        }
        Ok(answer)
    }
}

struct Scripted(Arc<Splitting>);

impl Transport for Scripted {
    fn call<'a>(
        &'a self,
        request: &'a Request,
        _: CallOptions,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(async { self.0.answer(request).await.map_err(Into::into) })
    }
}

fn id_of(change: &ItemChange) -> i64 {
    change.keys["id"].as_n().and_then(|it| it.to_i64()).expect("an integer")
}

async fn splitting(database: &stator::Database, has_split: bool) -> (Client, Arc<Splitting>) {
    let client = database.client();
    let create = client.create_table().table_name("orders").partition_key("id", KeyType::N);
    create.partitions(4).stream(StreamView::KeysOnly).send().await.expect("created");
    client.wait_until_active("orders").await.expect("active");
    for id in 0..ITEMS {
        client.put_item().table_name("orders").item("id", id).send().await.expect("written");
    }
    let table = client.update_table().table_name("orders").stop_stream().send().await;
    let arn = table.expect("disabled").table.latest_stream.expect("a stream").stream_arn;
    client.wait_until_active("orders").await.expect("active");
    let mut shards = Vec::new();
    for shard in
        client.describe_stream().stream_arn(&arn).send().await.expect("listed").stream.shards
    {
        let start = client.get_shard_iterator().stream_arn(&arn).shard_id(&shard.shard_id).send();
        let page = client.get_records().shard_iterator(start.await.expect("found").shard_iterator);
        shards.push((
            shard.shard_id,
            page.send().await.expect("read").records.iter().map(id_of).collect(),
        ));
    }
    let script = Arc::new(Splitting {
        client,
        shards,
        ended: Mutex::default(),
        has_split,
        trimmed: Mutex::default(),
    });
    (Client::new(Scripted(script.clone())), script)
}

#[track_caller]
fn assert_all_in_order(script: &Splitting, ids: &[i64]) {
    let mut sorted = ids.to_vec();
    sorted.sort_unstable();
    assert_eq!(sorted, Vec::from_iter(0..ITEMS));
    for (child, parent) in PARENTS.into_iter().enumerate().filter_map(|(at, it)| Some((at, it?))) {
        let last = ids.iter().rposition(|id| script.shards[parent].1.contains(id));
        let first = ids.iter().position(|id| script.shards[child].1.contains(id));
        assert!(last.is_some() && last < first, "{parent} before {child}: {ids:?}");
    }
}

#[tokio::test]
async fn follow_reads_a_parent_before_its_children_also_from_a_token() {
    for has_split in [false, true] {
        let database = stator::in_memory().await.expect("opens");
        let (client, script) = splitting(&database, has_split).await;
        let mut changes = client.follow("orders", Since::Oldest).await.expect("follows");
        let first = changes.by_ref().take(script.shards[0].1.len() + 2).map_ok(|it| id_of(&it));
        let mut ids: Vec<_> = first.try_collect().await.expect("read");
        let rest = client.follow_from("orders", &changes.token()).await.expect("continues");
        ids.extend(rest.map_ok(|it| id_of(&it)).try_collect::<Vec<_>>().await.expect("read"));
        assert_all_in_order(&script, &ids);
    }
}

#[tokio::test]
async fn a_consumer_reads_a_parent_before_its_children() {
    for has_split in [false, true] {
        let database = stator::in_memory().await.expect("opens");
        let (client, script) = splitting(&database, has_split).await;
        let ids = Arc::new(Mutex::new(Vec::new()));
        let received = ids.clone();
        let handler = move |changes: Vec<ItemChange>| {
            received.lock().extend(changes.iter().map(id_of));
            std::future::ready(Ok::<(), ()>(()))
        };
        Consumer::new(&client, "orders", "app")
            .batch_size(1)
            .run(handler)
            .await
            .expect("reads to the end");
        assert_all_in_order(&script, &ids.lock());
    }
}

#[tokio::test]
async fn a_trimmed_child_fails_the_readers_of_its_parent_but_not_new_readers() {
    for (has_split, is_consumer) in [(false, false), (false, true), (true, false), (true, true)] {
        let database = stator::in_memory().await.expect("opens");
        let (client, script) = splitting(&database, has_split).await;
        *script.trimmed.lock() = Some(1);
        let result = if is_consumer {
            let handler = |_: Vec<ItemChange>| std::future::ready(Ok::<(), ()>(()));
            Consumer::new(&client, "orders", "app").run(handler).await
        } else {
            let changes = client.follow("orders", Since::Oldest).await.expect("follows");
            changes.try_collect::<Vec<_>>().await.map(drop)
        };
        let expected = (!has_split).then_some(ErrorKind::TrimmedDataAccess);
        assert_eq!(result.err().map(|error| error.kind()), expected);
    }
}
