//! Streams of changes, and items that expire.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::{StreamExt as _, TryStreamExt as _};
use stator::api::TimeToLiveStatus;
use stator::{
    Client, ErrorCode, ErrorKind, EventName, Item, ItemChange, KeyType, ShardIteratorType, Since,
    StreamView, WatchFrom, Watched, Watching,
};
use stator_test_support::wait::Wait;
use tokio::time::{sleep, timeout};

use super::deployments::{Deployment, TIMEOUT, table_name};
use super::tables::assert_refused;

async fn create_table_with_stream(client: &Client, view: StreamView) -> String {
    let name = table_name();
    let create = client.create_table().table_name(&name).partition_key("id", KeyType::N);
    create.partitions(3).stream(view).send().await.expect("created");
    client.wait_until_active(&name).await.expect("active");
    name
}

async fn put(client: &Client, name: &str, id: i64, n: i64) {
    let put = client.put_item().table_name(name).item("id", id).item("n", n);
    put.send().await.expect("put");
}

/// Returns the next changes of a table, by item.
async fn next(
    changes: &mut (impl futures::Stream<Item = stator::Result<ItemChange>> + Unpin),
    count: usize,
) -> BTreeMap<i64, Vec<ItemChange>> {
    let taken = timeout(TIMEOUT, changes.take(count).try_collect::<Vec<_>>()).await;
    let mut by_item: BTreeMap<i64, Vec<ItemChange>> = BTreeMap::new();
    for change in taken.expect("in time").expect("changes") {
        let id = change.keys["id"].as_n().and_then(|id| id.to_i64()).expect("a number");
        by_item.entry(id).or_default().push(change);
    }
    by_item
}

pub(crate) async fn a_stream_has_all_changes_of_items(deployment: Deployment) {
    let client = deployment.client().await;
    let name = create_table_with_stream(&client, StreamView::NewAndOldImages).await;
    for id in 0..5 {
        put(&client, &name, id, 1).await;
        put(&client, &name, id, 1).await;
    }
    let mut all = client.follow(&name, Since::Oldest).await.expect("followed");
    let mut later = client.follow(&name, Since::Now).await.expect("followed");
    for id in 0..5 {
        let update = client.update_item().table_name(&name).key("id", id);
        let update = update.update_expression("ADD n :one").expression_attribute_values(":one", 1);
        update.send().await.expect("updated");
        client.delete_item().table_name(&name).key("id", id).send().await.expect("deleted");
    }
    let events =
        |changes: &[ItemChange]| changes.iter().map(|it| it.event_name).collect::<Vec<_>>();
    let by_item = next(&mut all, 15).await;
    assert_eq!(by_item.len(), 5);
    for changes in by_item.values() {
        assert_eq!(events(changes), [EventName::Insert, EventName::Modify, EventName::Remove]);
        let n = |image: &Option<stator::Item>| image.as_ref().map(|image| image["n"].clone());
        let images: Vec<_> =
            changes.iter().map(|it| (n(&it.old_image), n(&it.new_image))).collect();
        assert_eq!(
            images,
            [(None, Some(1.into())), (Some(1.into()), Some(2.into())), (Some(2.into()), None)]
        );
        assert!(changes.is_sorted_by(|a, b| a.sequence_number < b.sequence_number));
    }
    let first = next(&mut later, 4).await;
    // Another consumer continues from the same position.
    let mut rest = client.follow_from(&name, &later.token()).await.expect("followed");
    let mut seen = next(&mut rest, 6).await;
    for (id, changes) in first {
        seen.entry(id).or_default().splice(..0, changes);
    }
    assert_eq!(seen.len(), 5);
    for changes in seen.values() {
        assert_eq!(events(changes), [EventName::Modify, EventName::Remove]);
    }
    // The consumer ends when the stream is disabled.
    client.update_table().table_name(&name).stop_stream().send().await.expect("stopped");
    let end = timeout(TIMEOUT, all.try_next()).await.expect("in time").expect("no error");
    assert_eq!(end, None);
}

pub(crate) async fn streams_are_listed_described_and_read(deployment: Deployment) {
    let client = deployment.client().await;
    let name = create_table_with_stream(&client, StreamView::KeysOnly).await;
    put(&client, &name, 7, 1).await;
    let listed = client.list_streams().table_name(&name).send().await.expect("listed").streams;
    let arn = listed[0].stream_arn.clone();
    assert_eq!((listed.len(), listed[0].table_name.as_str()), (1, name.as_str()));
    let mut found = Vec::new();
    let mut after: Option<String> = None;
    // Read the shards in pages of one.
    loop {
        let mut describe = client.describe_stream().stream_arn(&arn).limit(1);
        if let Some(after) = after {
            describe = describe.exclusive_start_shard_id(after);
        }
        let stream = describe.send().await.expect("described").stream;
        assert_eq!((stream.view, stream.shards.len()), (StreamView::KeysOnly, 1));
        for shard in stream.shards {
            let iterator = client.get_shard_iterator().stream_arn(&arn).shard_id(&shard.shard_id);
            let iterator =
                iterator.shard_iterator_type(ShardIteratorType::TrimHorizon).send().await;
            let read =
                client.get_records().shard_iterator(iterator.expect("an iterator").shard_iterator);
            let read = read.send().await.expect("read");
            assert!(read.next_shard_iterator.is_some());
            found.extend(read.records);
        }
        after = stream.last_evaluated_shard_id;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(found.len(), 1);
    assert_eq!((&found[0].old_image, &found[0].new_image), (&None, &None));
    let iterator =
        client.get_shard_iterator().stream_arn(&arn).shard_id("shardId-00000000000000000001");
    let text = "Requested resource not found: Shard does not exist";
    assert_refused(iterator.send().await, ErrorKind::ResourceNotFound, text);
}

pub(crate) async fn expired_items_are_deleted(deployment: Deployment) {
    let client = deployment.client().await;
    let name = create_table_with_stream(&client, StreamView::OldImage).await;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs() as i64;
    put(&client, &name, 1, now - 5).await;
    put(&client, &name, 2, now + 3600).await;
    let ttl = client.update_time_to_live().table_name(&name).attribute_name("n");
    ttl.clone().send().await.expect("expiry enabled");
    put(&client, &name, 3, now + 1).await;
    let wait = Wait::start().every_ms(50);
    loop {
        let left = client.scan().table_name(&name).send().await.expect("a page").items;
        if left.len() == 1 {
            assert_eq!(left[0]["id"], 2.into());
            break;
        }
        wait.again(format!("{left:?}")).await;
    }
    let response =
        client.describe_time_to_live().table_name(&name).send().await.expect("described");
    assert_eq!(
        (response.status, response.attribute_name.as_deref()),
        (TimeToLiveStatus::Enabled, Some("n"))
    );
    let mut changes = client.follow(&name, Since::Oldest).await.expect("followed");
    let response = next(&mut changes, 5).await;
    assert!(response[&1][1].by_expiry && response[&3][1].by_expiry && !response[&1][0].by_expiry);
    let again = ttl.send().await.expect_err("already enabled");
    assert_eq!(again.code(), Some(ErrorCode::TimeToLiveAlreadyEnabled));
    assert_refused::<()>(Err(again), ErrorKind::Validation, "TimeToLive is already enabled");
}

pub(crate) async fn expired_items_can_be_hidden_at_once(deployment: Deployment) {
    let client = deployment.client().await;
    let name = create_table_with_stream(&client, StreamView::KeysOnly).await;
    let ttl = client.update_time_to_live().table_name(&name).attribute_name("n");
    ttl.clone().send().await.expect("expiry enabled");
    // Changing the expiry settings must not block other requests.
    ttl.clone().hide_expired(true).send().await.expect("hiding enabled");
    // Nodes apply the setting within one or two seconds.
    let seconds = || SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
    let (mut life, wait) = (4, Wait::start());
    let ends = loop {
        let ends = seconds() + life;
        for id in 0..10 {
            put(&client, &name, id, ends as i64).await;
        }
        let shown = client.scan().table_name(&name).send().await.expect("a page");
        if seconds() < ends {
            assert_eq!(shown.count, 10);
            break ends;
        }
        // On a busy machine, the items can expire before the scan.
        wait.again("the items expire before the scan").await;
        life *= 2;
    };
    while seconds() < ends {
        sleep(Duration::from_millis(1)).await;
    }
    let page = client.scan().table_name(&name).send().await.expect("a page");
    assert_eq!((page.items.len(), page.count), (0, 0));
    let get = client.get_item().table_name(&name).key("id", 1).send().await.expect("read");
    assert_eq!(get.item, None);
    let response =
        client.describe_time_to_live().table_name(&name).send().await.expect("described");
    assert!(response.hides_expired);
}

/// Applies the next answer to a copy of the table.
async fn apply_next(watching: &mut Watching, copy: &mut BTreeMap<String, Item>) -> Watched {
    let next = timeout(TIMEOUT, watching.next()).await.expect("in time").expect("no error");
    let next = next.expect("the stream continues");
    for item in &next.items {
        copy.insert(format!("{:?}", item["id"]), item.clone());
    }
    for change in &next.changes {
        let id = format!("{:?}", change.keys["id"]);
        match &change.new_image {
            Some(item) => copy.insert(id, item.clone()),
            None => copy.remove(&id),
        };
    }
    next
}

pub(crate) async fn a_watcher_has_an_exact_copy_of_the_table(deployment: Deployment) {
    const ITEMS: i64 = 60;
    let client = deployment.client().await;
    let name = create_table_with_stream(&client, StreamView::NewAndOldImages).await;
    // Enough for several pages.
    let long = "x".repeat(40_000);
    let put_long = async |id: i64, n: i64| {
        let put = client.put_item().table_name(&name).item("id", id).item("n", n);
        put.item("long", long.as_str()).send().await.expect("put");
    };
    for id in 0..ITEMS {
        put_long(id, 1).await;
    }
    let (mut copy, mut watching) = (BTreeMap::new(), client.watch(&name, WatchFrom::Items));
    let (mut answers, mut items) = (0, 0);
    loop {
        let next = apply_next(&mut watching, &mut copy).await;
        items += next.items.len();
        answers += 1;
        // These items are written while the items are read, before and after the current position.
        for id in [answers, ITEMS - answers, ITEMS + answers] {
            put_long(id, 2).await;
        }
        client
            .delete_item()
            .table_name(&name)
            .key("id", 30 + answers)
            .send()
            .await
            .expect("deleted");
        // Another watcher continues from the same position.
        let at = watching.place().expect("a position").to_owned();
        watching = client.watch(&name, WatchFrom::Now).from_place(at);
        if next.has_all_items {
            break;
        }
    }
    assert!(answers > 1 && items >= 50, "{items} items in {answers} answers");
    let scanned = client
        .scan()
        .table_name(&name)
        .into_paginator()
        .items()
        .send()
        .try_collect::<Vec<_>>()
        .await;
    let scanned = scanned.expect("read").into_iter().map(|it| (format!("{:?}", it["id"]), it));
    let scanned: BTreeMap<_, _> = scanned.collect();
    while copy != scanned {
        apply_next(&mut watching, &mut copy).await;
    }

    // Watch from now, and from the oldest change.
    let mut now = client.watch(&name, WatchFrom::Now);
    let mut oldest = client.watch(&name, WatchFrom::Oldest);
    let mut all = BTreeMap::new();
    while all != scanned {
        let response = apply_next(&mut oldest, &mut all).await;
        assert!(response.items.is_empty() && response.has_all_items);
    }
    // The first answer decides when "now" is, so it must precede the put.
    let wait = Wait::start();
    while now.place().is_none() {
        wait.again("the watch has no position").await;
        let polled = timeout(Duration::from_millis(300), now.next()).await;
        assert!(polled.is_err(), "no change is expected yet: {polled:?}");
    }
    put(&client, &name, 1000, 1).await;
    let response = apply_next(&mut now, &mut BTreeMap::new()).await;
    assert_eq!(response.changes.len(), 1);

    // Errors are reported, and a disabled stream can be read to its end.
    let at = now.place().expect("a position");
    let mut other = client.watch("another", WatchFrom::Items).from_place(at);
    let why = "Invalid position in this table's changes";
    assert_refused(other.next().await, ErrorKind::Validation, why);
    let update = client.update_table().table_name(&name).stop_stream();
    update.send().await.expect("stream disabled");
    while timeout(TIMEOUT, now.next()).await.expect("in time").expect("no error").is_some() {}
    let mut late = client.watch(&name, WatchFrom::Items);
    let why = format!("The table {name} has no stream");
    assert_refused(late.next().await, ErrorKind::ResourceNotFound, &why);
}
