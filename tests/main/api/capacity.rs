//! The capacity that requests consume.

use stator::api::GetItem;
use stator::request::read::QueryBuilder;
use stator::{
    Client, ConsumedCapacity, GlobalIndex, IndexProjection, Item, KeyType, ReturnConsumedCapacity,
    Select,
};
use stator_test_support::wait::Wait;

use super::deployments::{Deployment, table_name};
use super::items::item;

const INDEXES: ReturnConsumedCapacity = ReturnConsumedCapacity::Indexes;

/// A table of songs, with a local index by year and a global one by label. Both contain only the
/// keys.
async fn songs(deployment: Deployment) -> (Client, String) {
    let (client, name) = (deployment.client().await, table_name());
    let create = client.create_table().table_name(&name);
    let create = create.partition_key("artist", KeyType::S).sort_key("song", KeyType::N);
    let create = create.local_index("by-year", "year", KeyType::N, IndexProjection::KeysOnly);
    let by_label = GlobalIndex::new("by-label", "label", KeyType::S);
    let by_label = by_label.with_projection(IndexProjection::KeysOnly);
    create.partitions(3).global_index(by_label).send().await.expect("created");
    client.wait_until_active(&name).await.expect("active");
    client.wait_until_indexed(&name, "by-label").await.expect("indexed");
    (client, name)
}

/// A song of about this size.
fn song(artist: &str, song: i64, bytes: usize) -> Item {
    let lyrics = "l".repeat(bytes);
    item([
        ("artist", artist.into()),
        ("song", song.into()),
        ("year", 1971.into()),
        ("label", "Road".into()),
        ("lyrics", lyrics.into()),
    ])
}

/// The units of the table, of the local index, and of the global one.
#[track_caller]
fn units(consumed: Option<ConsumedCapacity>) -> [f64; 3] {
    let consumed = consumed.expect("the consumed capacity");
    let units = [
        consumed.table.expect("the table's capacity"),
        consumed.local_secondary_indexes.get("by-year").copied().unwrap_or(0.0),
        consumed.global_secondary_indexes.get("by-label").copied().unwrap_or(0.0),
    ];
    assert_eq!(consumed.capacity_units, units.iter().sum::<f64>());
    units
}

/// Waits until an eventually consistent read of all items consumes this much, because replicas and
/// global indexes lag a little.
async fn wait_for_units(query: QueryBuilder, expected: [f64; 3]) {
    let wait = Wait::start();
    loop {
        let consumed = units(query.clone().send().await.expect("read").consumed_capacity);
        if consumed == expected {
            return;
        }
        wait.again(format!("it consumes {consumed:?}, not {expected:?}")).await;
    }
}

pub(crate) async fn writes_report_their_capacity(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let write = |bytes| {
        let put = client.put_item().table_name(&table).set_item(song("Acme", 1, bytes));
        put.return_consumed_capacity(INDEXES)
    };
    let written = write(3000).send().await.expect("put");
    assert_eq!(units(written.consumed_capacity), [3.0, 1.0, 1.0]);
    let written = write(10).send().await.expect("put");
    assert_eq!(units(written.consumed_capacity), [3.0, 0.0, 0.0]);
    let update = |expression: &str| {
        let update = client.update_item().table_name(&table).key("artist", "Acme").key("song", 1);
        let update = update.expression_attribute_names("#y", "year");
        update.update_expression(expression).return_consumed_capacity(INDEXES)
    };
    let moved = update("SET #y = #y + song").send().await.expect("updated");
    assert_eq!(units(moved.consumed_capacity), [1.0, 2.0, 0.0]);
    let left = update("REMOVE #y, label").send().await.expect("updated");
    assert_eq!(units(left.consumed_capacity), [1.0, 1.0, 1.0]);
    let delete = client.delete_item().table_name(&table).key("artist", "Acme").key("song", 1);
    let deleted = delete.clone().return_consumed_capacity(INDEXES).send().await.expect("deleted");
    assert_eq!(units(deleted.consumed_capacity), [1.0, 0.0, 0.0]);
    assert_eq!(delete.send().await.expect("deleted").consumed_capacity, None);
}

pub(crate) async fn reads_report_their_capacity(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    for number in 0..6 {
        let put = client.put_item().table_name(&table).set_item(song("Acme", number, 3000));
        put.send().await.expect("put");
    }
    let get = |number: i64| {
        let get = client.get_item().table_name(&table).key("artist", "Acme").key("song", number);
        get.return_consumed_capacity(INDEXES)
    };
    assert_eq!(units(get(1).send().await.expect("read").consumed_capacity), [1.0, 0.0, 0.0]);
    let nothing = get(99).consistent_read(false).send().await.expect("read");
    assert_eq!(units(nothing.consumed_capacity), [0.5, 0.0, 0.0]);

    let query = || {
        let query = client.query().table_name(&table).key_condition_expression("artist = :a");
        query.expression_attribute_values(":a", "Acme").return_consumed_capacity(INDEXES)
    };
    // Six times 3 KB are 18 KB, even if a filter drops the items.
    let all = query().filter_expression("attribute_not_exists(lyrics)").send().await.expect("read");
    assert_eq!((all.count, units(all.consumed_capacity)), (0, [5.0, 0.0, 0.0]));
    let some = query().limit(2).consistent_read(false);
    wait_for_units(some, [1.0, 0.0, 0.0]).await;

    // The entries are small. Attributes that the index lacks cost a read of each item.
    let by_year = || query().index_name("by-year");
    let keys = by_year().send().await.expect("read");
    assert_eq!((keys.count, units(keys.consumed_capacity)), (6, [0.0, 1.0, 0.0]));
    let whole = by_year().select(Select::AllAttributes).send().await.expect("read");
    assert_eq!(units(whole.consumed_capacity), [6.0, 1.0, 0.0]);
    let lyrics = by_year().projection_expression("lyrics").limit(4).consistent_read(false);
    wait_for_units(lyrics, [2.0, 0.5, 0.0]).await;

    let by_label = client.query().table_name(&table).index_name("by-label");
    let by_label = by_label.key_condition_expression("label = :l");
    let by_label = by_label.expression_attribute_values(":l", "Road");
    // Six entries of about 30 bytes.
    wait_for_units(by_label.return_consumed_capacity(INDEXES), [0.0, 0.0, 0.5]).await;
}

pub(crate) async fn scans_and_batches_report_their_capacity(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let (_, other) = songs(deployment).await;
    // The artists differ, so that the songs are spread over all partitions.
    let all = (0..12).map(|number| song(&format!("artist {number}"), 1, 1000));
    let mut batch = client.batch_write_item();
    for song in all.clone() {
        batch = batch.put(&table, song);
    }
    batch = batch.put(&other, song("Acme", 1, 10));
    let (written, consumed) = batch.send_with_capacity(INDEXES).await.expect("written");
    assert!(written.unprocessed_items.is_empty());
    let mut consumed: Vec<_> = consumed
        .into_iter()
        .map(|capacity| (capacity.table_name.clone(), units(Some(capacity))))
        .collect();
    consumed.sort_by(|a, b| a.0.cmp(&b.0));
    assert_eq!(consumed, [(table.clone(), [24.0, 12.0, 12.0]), (other, [1.0, 1.0, 1.0])]);

    // 12 KB and a little more, rounded up once and not for each partition.
    let scan = client.scan().table_name(&table).return_consumed_capacity(INDEXES);
    let page = scan.clone().send().await.expect("read");
    assert_eq!((page.count, units(page.consumed_capacity)), (12, [4.0, 0.0, 0.0]));
    let page = scan.index_name("by-year").select(Select::AllAttributes).send().await.expect("read");
    assert_eq!(units(page.consumed_capacity), [12.0, 1.0, 0.0]);

    // In a batch, each item is rounded up.
    let mut get = client.batch_get_item().return_consumed_capacity(ReturnConsumedCapacity::Total);
    for mut song in all {
        song.retain(|name, _| ["artist", "song"].contains(&name.as_str()));
        get = get.key(&table, song);
    }
    let got = get.key(&table, item([("artist", "nobody".into()), ("song", 1.into())]));
    let got = got.send().await.expect("read");
    assert_eq!(got.consumed_capacity, {
        let mut total = ConsumedCapacity::default();
        total.table_name.clone_from(&table);
        total.capacity_units = 13.0;
        [total]
    });

    let key = item([("artist", "artist 1".into()), ("song", 1.into())]);
    let get = GetItem { table_name: table, key, ..GetItem::default() };
    let (answer, consumed) = client.execute_with_capacity(get, INDEXES).await.expect("read");
    assert!(answer.item.is_some());
    assert_eq!(units(consumed.into_iter().next()), [0.5, 0.0, 0.0]);
}
