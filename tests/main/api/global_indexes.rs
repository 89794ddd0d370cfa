//! Global indexes: items by other keys than the table's.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::TryStreamExt as _;
use stator::{
    AttributeValue, Client, ErrorKind, GlobalIndex, IndexProjection, IndexStatus, Item, KeyType,
    Select,
};
use stator_test_support::wait::Wait;

use super::deployments::{Deployment, table_name};
use super::tables::assert_refused;

async fn put(client: &Client, table: &str, song: &str, label: Option<&str>, year: i64) {
    let put = client.put_item().table_name(table).item("song", song).item("year", year);
    let put = match label {
        Some(label) => put.item("label", label),
        None => put,
    };
    put.send().await.expect("put");
}

fn by_label() -> GlobalIndex {
    GlobalIndex::new("by-label", "label", KeyType::S).sorted_by("year", KeyType::N)
}

/// Creates a table of songs with an index by label and year.
async fn songs(deployment: Deployment) -> (Client, String) {
    let (client, name) = (deployment.client().await, table_name());
    let create = client.create_table().table_name(&name).partition_key("song", KeyType::S);
    create.partitions(3).global_index(by_label()).send().await.expect("created");
    client.wait_until_active(&name).await.expect("active");
    (client, name)
}

fn names(items: &[Item]) -> Vec<&str> {
    items.iter().filter_map(|item| item["song"].as_s()).collect()
}

/// Waits until the index returns these songs for a label, because it lags a little.
async fn wait_for_songs(client: &Client, table: &str, label: &str, expected: &[&str]) {
    let wait = Wait::start();
    loop {
        let query = client.query().table_name(table).index_name("by-label");
        let query = query.key_condition_expression("label = :l");
        let pages = query.expression_attribute_values(":l", label).into_paginator().page_size(1);
        let found: Vec<Item> = pages.items().send().try_collect().await.expect("read");
        if names(&found) == expected {
            return;
        }
        wait.again(format!("{label} has {:?}, not {expected:?}", names(&found))).await;
    }
}

pub(crate) async fn a_global_index_finds_items_by_other_keys(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    for (song, label, year) in [
        ("Anvil", "Road", 1987),
        ("Beep", "Road", 1952),
        ("Cliff", "Sky", 2001),
        ("Echo", "Road", 1987),
    ] {
        put(&client, &table, song, Some(label), year).await;
    }
    put(&client, &table, "Dynamite", None, 1999).await;
    wait_for_songs(&client, &table, "Road", &["Beep", "Anvil", "Echo"]).await;
    wait_for_songs(&client, &table, "Sky", &["Cliff"]).await;
    // Entries move, are added and are removed.
    put(&client, &table, "Beep", Some("Sky"), 2020).await;
    put(&client, &table, "Dynamite", Some("Road"), 1999).await;
    let delete = client.delete_item().table_name(&table).key("song", "Anvil");
    delete.send().await.expect("deleted");
    wait_for_songs(&client, &table, "Road", &["Echo", "Dynamite"]).await;
    wait_for_songs(&client, &table, "Sky", &["Cliff", "Beep"]).await;
    // Read the index in pages, although some keys are equal, and then all entries across
    // partitions. The reads are strong, because the next replica may lag more than the last one.
    put(&client, &table, "Fire", Some("Road"), 1987).await;
    let query = || {
        let query = client.query().table_name(&table).index_name("by-label").consistent_read(true);
        query.key_condition_expression("label = :l").expression_attribute_values(":l", "Road")
    };
    for forward in [true, false] {
        let pages = query().scan_index_forward(forward).into_paginator().page_size(1);
        let mut items: Vec<_> = pages.items().send().try_collect().await.expect("read");
        if !forward {
            items.reverse();
        }
        assert_eq!(names(&items), ["Echo", "Fire", "Dynamite"]);
    }
    for size in [1, 2, 100] {
        let scan = client.scan().table_name(&table).index_name("by-label").consistent_read(true);
        let pages = scan.into_paginator().page_size(size).items().send();
        let items: Vec<Item> = pages.try_collect().await.expect("read");
        let found: BTreeSet<_> = names(&items).into_iter().collect();
        let expected = ["Beep", "Cliff", "Dynamite", "Echo", "Fire"];
        assert_eq!((items.len(), found), (5, expected.into()), "pages of {size}");
    }
}

pub(crate) async fn an_index_is_added_and_removed_while_the_table_is_used(deployment: Deployment) {
    let (client, table) = (deployment.client().await, table_name());
    let create = client.create_table().table_name(&table).partition_key("song", KeyType::S);
    create.partitions(2).send().await.expect("created");
    client.wait_until_active(&table).await.expect("active");
    for n in 0..50 {
        put(&client, &table, &format!("song-{n:02}"), Some("Road"), n).await;
    }
    let index = by_label().with_projection(IndexProjection::KeysOnly);
    let update = client.update_table().table_name(&table).add_global_index(index);
    update.send().await.expect("added");
    for n in 0..25 {
        put(&client, &table, &format!("song-{n:02}"), Some("Sky"), n).await;
    }
    client.wait_until_indexed(&table, "by-label").await.expect("indexed");
    let songs: Vec<String> = (0..50).map(|n| format!("song-{n:02}")).collect();
    let songs: Vec<&str> = songs.iter().map(String::as_str).collect();
    wait_for_songs(&client, &table, "Sky", &songs[..25]).await;
    wait_for_songs(&client, &table, "Road", &songs[25..]).await;
    let mut entries = 0;
    for _ in 0..500 {
        let described =
            client.describe_table().table_name(&table).send().await.expect("described").table;
        entries = described.global_indexes[0].item_count;
        if entries == 50 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(entries, 50);
    let rebuild = client.update_table().table_name(&table).rebuild_global_index("by-label");
    let described = rebuild.send().await.expect("rebuild started").table;
    assert_eq!(described.global_indexes[0].status, IndexStatus::Creating);
    client.wait_until_indexed(&table, "by-label").await.expect("indexed");
    wait_for_songs(&client, &table, "Sky", &songs[..25]).await;
    wait_for_songs(&client, &table, "Road", &songs[25..]).await;
    let tables = client.list_tables().send().await.expect("listed").table_names;
    assert!(tables.iter().all(|name| !name.contains(':')), "{tables:?}");
    let remove = client.update_table().table_name(&table).remove_global_index("by-label");
    remove.send().await.expect("removed");
    for _ in 0..500 {
        let described =
            client.describe_table().table_name(&table).send().await.expect("described").table;
        if described.global_indexes.is_empty() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the index was not deleted");
}

pub(crate) async fn the_keys_of_an_index_may_have_several_attributes(deployment: Deployment) {
    let (client, table) = (deployment.client().await, table_name());
    let by_place = GlobalIndex::new("by-place", "country", KeyType::S)
        .and_by("city", KeyType::S)
        .sorted_by("street", KeyType::S)
        .sorted_by("house", KeyType::N);
    let create = client.create_table().table_name(&table).partition_key("song", KeyType::S);
    create.partitions(3).global_index(by_place.clone()).send().await.expect("created");
    client.wait_until_active(&table).await.expect("active");
    let described =
        client.describe_table().table_name(&table).send().await.expect("described").table;
    assert_eq!(described.global_indexes[0].index, by_place);
    let put = async |song: &str, city: &str, street: &str, house: Option<i64>| {
        let put = client.put_item().table_name(&table).item("song", song).item("country", "CH");
        let put = put.item("city", city).item("street", street);
        let put = house.into_iter().fold(put, |put, house| put.item("house", house));
        put.send().await.expect("put");
    };
    put("Anvil", "Bern", "Gasse", Some(12)).await;
    put("Beep", "Bern", "Gasse", Some(9)).await;
    put("Cliff", "Bern", "Allee", Some(40)).await;
    put("Dynamite", "Basel", "Gasse", Some(10)).await;
    put("Echo", "Bern", "Gasse", None).await;
    put("Fire", "Bern", "Gasse", Some(-3)).await;
    let query = |sort: &str| {
        let query = client.query().table_name(&table).index_name("by-place").consistent_read(true);
        query
            .key_condition_expression(format!("country = :c AND city = :t{sort}"))
            .expression_attribute_values(":c", "CH")
            .expression_attribute_values(":t", "Bern")
    };
    let found = query("").send().await.expect("read").items;
    assert_eq!(names(&found), ["Cliff", "Fire", "Beep", "Anvil"]);
    let near = query(" AND street = :s AND house > :h").expression_attribute_values(":s", "Gasse");
    let near = near.expression_attribute_values(":h", 0);
    assert_eq!(names(&near.clone().send().await.expect("read").items), ["Beep", "Anvil"]);
    for forward in [true, false] {
        let pages = near.clone().scan_index_forward(forward).into_paginator().page_size(1);
        let mut items: Vec<_> = pages.items().send().try_collect().await.expect("read");
        if !forward {
            items.reverse();
        }
        assert_eq!(names(&items), ["Beep", "Anvil"]);
    }
    assert_refused(
        query(" AND house > :h").expression_attribute_values(":h", 0).send().await,
        ErrorKind::Validation,
        "RANGE key attributes street must have equality conditions specified in the query because a condition is present on key \
         attribute house",
    );
    let five = ["city", "street", "house", "floor"];
    let five =
        five.iter().fold(GlobalIndex::new("by-five", "country", KeyType::S), |index, key| {
            index.and_by(*key, KeyType::S)
        });
    assert_refused(
        client.update_table().table_name(&table).add_global_index(five).send().await,
        ErrorKind::Validation,
        "One or more parameter values were invalid: The keys of an index have up to 4 HASH and 4 RANGE attributes: by-five",
    );
}

pub(crate) async fn a_strong_read_of_an_index_shows_each_write(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    for label in ["Road", "Sky", "Sea", "Road"] {
        put(&client, &table, "Anvil", Some(label), 1987).await;
        let query = client.query().table_name(&table).index_name("by-label").consistent_read(true);
        let query = query.key_condition_expression("label = :l");
        let found = query.expression_attribute_values(":l", label).send().await.expect("read");
        assert_eq!(names(&found.items), ["Anvil"]);
        put(&client, &table, "Anvil", None, 1987).await;
        let scan = client.scan().table_name(&table).index_name("by-label").consistent_read(true);
        assert!(scan.send().await.expect("read").items.is_empty());
    }
}

pub(crate) async fn invalid_global_indexes_are_refused(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let query = || {
        let query = client.query().table_name(&table).index_name("by-label");
        query.key_condition_expression("label = :l").expression_attribute_values(":l", "Road")
    };
    let unknown_index = query().index_name("by-labour").consistent_read(false).send().await;
    assert_refused(
        unknown_index,
        ErrorKind::Validation,
        "The table does not have the specified index: by-labour",
    );
    let put = client.put_item().table_name(&table).item("song", "Anvil").item("label", 7);
    assert_refused(
        put.send().await,
        ErrorKind::Validation,
        "One or more parameter values were invalid: Type mismatch for Index Key label Expected: S Actual: N IndexName: by-label",
    );
    // An item without a label is not in the index, but its year is still checked.
    let mismatch = |actual: &str| {
        format!(
            "One or more parameter values were invalid: Type mismatch for Index Key year Expected: N Actual: {actual} IndexName: \
             by-label"
        )
    };
    let item = || client.put_item().table_name(&table).item("song", "Beep");
    let texts = item().item("year", "1952").send().await;
    assert_refused(texts, ErrorKind::Validation, &mismatch("S"));
    let nulls = item().item("year", AttributeValue::Null).send().await;
    assert_refused(nulls, ErrorKind::Validation, &mismatch("NULL"));
    let update = client.update_item().table_name(&table).key("song", "Beep");
    let update = update.update_expression("SET #y = :y").expression_attribute_names("#y", "year");
    let lists = update.expression_attribute_values(":y", AttributeValue::L(vec![])).send().await;
    assert_refused(lists, ErrorKind::Validation, &mismatch("L"));
    let update = client.update_item().table_name(&table).key("song", "Anvil");
    assert_refused(
        update.update_expression("REMOVE label.part").send().await,
        ErrorKind::Validation,
        "Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: IndexKey: label",
    );
    let batch = Item::from([("song".to_owned(), "Beep".into()), ("year".to_owned(), "".into())]);
    let batch = client.batch_write_item().put(&table, batch);
    assert_refused(batch.send().await, ErrorKind::Validation, &mismatch("S"));
    // One invalid item prevents all writes of the batch, whatever their partitions are.
    let named = |song: String| Item::from([("song".to_owned(), song.into())]);
    let mut batch = client.batch_write_item();
    for song in 0..20 {
        batch = batch.put(&table, named(format!("good {song}")));
    }
    let mut bad = named("bad".to_owned());
    bad.insert("year".to_owned(), "1952".into());
    assert_refused(batch.put(&table, bad).send().await, ErrorKind::Validation, &mismatch("S"));
    let written = client.scan().table_name(&table).filter_expression("begins_with(song, :g)");
    let written = written.expression_attribute_values(":g", "good").consistent_read(true);
    assert_eq!(written.send().await.expect("read").items, []);
    let again = client.update_table().table_name(&table).add_global_index(by_label()).send().await;
    assert_refused(
        again,
        ErrorKind::Validation,
        "Attempting to create an index which already exists",
    );
    let keys = GlobalIndex::new("by-year", "year", KeyType::N);
    let keys = keys.with_projection(IndexProjection::KeysOnly);
    client.update_table().table_name(&table).add_global_index(keys).send().await.expect("added");
    client.wait_until_indexed(&table, "by-year").await.expect("indexed");
    let all = query().index_name("by-year").key_condition_expression("#y = :l");
    let all = all.expression_attribute_names("#y", "year").expression_attribute_values(":l", 7);
    let all = all.consistent_read(false).select(Select::AllAttributes).send().await;
    assert_refused(
        all,
        ErrorKind::Validation,
        "One or more parameter values were invalid: Select type ALL_ATTRIBUTES is not supported for global secondary index by-year \
         because its projection type is not ALL",
    );
    let more = client.scan().table_name(&table).index_name("by-year").consistent_read(false);
    let more = more.projection_expression("label, #y, rating.best, song");
    assert_refused(
        more.expression_attribute_names("#y", "year").send().await,
        ErrorKind::Validation,
        "One or more parameter values were invalid: Global secondary index by-year does not project [label, rating]",
    );
    let unknown =
        client.update_table().table_name(&table).remove_global_index("by-song").send().await;
    assert_refused(unknown, ErrorKind::ResourceNotFound, "Requested resource not found");
}
