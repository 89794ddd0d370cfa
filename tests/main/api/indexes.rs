//! Local indexes: the items of a partition key in another order than by the sort key.

use std::collections::BTreeSet;

use futures::TryStreamExt as _;
use stator::{AttributeValue, Client, ErrorKind, IndexProjection, Item, KeyType, Select};

use super::deployments::{Deployment, table_name};
use super::items::{item, number};
use super::tables::assert_refused;

/// Creates a table of songs by artist and name, with indexes by year and by label.
async fn songs(deployment: Deployment) -> (Client, String) {
    let (client, name) = (deployment.client().await, table_name());
    let create = client.create_table().table_name(&name);
    let create = create.partition_key("artist", KeyType::S).sort_key("song", KeyType::S);
    let create = create
        .local_index("by-year", "year", KeyType::N, IndexProjection::All)
        .local_index("by-label", "label", KeyType::S, IndexProjection::KeysOnly)
        .local_index(
            "by-label-too",
            "label",
            KeyType::S,
            IndexProjection::Include(vec!["year".into()]),
        );
    create.partitions(3).send().await.expect("created");
    client.wait_until_active(&name).await.expect("active");
    let song = |artist: &str, song: &str, year: Option<i64>| {
        let mut attributes =
            item([("artist", artist.into()), ("song", song.into()), ("x", "x".into())]);
        attributes.extend(year.map(|year| ("year".to_owned(), year.into())));
        attributes
    };
    let all = [
        song("Acme", "Anvil", Some(1987)),
        song("Acme", "Beep", Some(1952)),
        song("Acme", "Cliff", Some(2001)),
        song("Acme", "Dynamite", None),
        song("Acme", "Echo", Some(1987)),
        song("Bolt", "Anvil", Some(1960)),
    ];
    for item in all {
        let put = client.put_item().table_name(&name).set_item(item);
        put.item("label", "Road").send().await.expect("put");
    }
    (client, name)
}

fn names(items: &[Item]) -> Vec<&str> {
    items.iter().filter_map(|item| item["song"].as_s()).collect()
}

pub(crate) async fn an_index_orders_items_by_another_key(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let by_year = |condition: &str| {
        let query = client.query().table_name(&table).index_name("by-year");
        query
            .key_condition_expression(format!("artist = :a{condition}"))
            .expression_attribute_values(":a", "Acme")
    };
    let page = by_year("").send().await.expect("read");
    assert_eq!(names(&page.items), ["Beep", "Anvil", "Echo", "Cliff"]);
    assert_eq!(page.items[0]["x"], "x".into());
    let page = by_year("").scan_index_forward(false).send().await.expect("read");
    assert_eq!(names(&page.items), ["Cliff", "Echo", "Anvil", "Beep"]);
    let since = by_year(" AND #y >= :y").expression_attribute_names("#y", "year");
    let page = since.expression_attribute_values(":y", 1987).send().await.expect("read");
    assert_eq!(names(&page.items), ["Anvil", "Echo", "Cliff"]);
    for (size, forward) in [(1, true), (2, false), (3, true), (4, true)] {
        let pages = by_year("").scan_index_forward(forward).into_paginator().page_size(size);
        let mut items: Vec<_> = pages.items().send().try_collect().await.expect("read");
        if !forward {
            items.reverse();
        }
        assert_eq!(names(&items), ["Beep", "Anvil", "Echo", "Cliff"], "pages of {size}");
    }
    // Items move, are added and are removed, and the next read shows it.
    let update = |song: &str, expression: &str| {
        let update = client.update_item().table_name(&table).key("artist", "Acme");
        update
            .key("song", song)
            .update_expression(expression)
            .expression_attribute_names("#y", "year")
    };
    let later = update("Beep", "SET #y = :y").expression_attribute_values(":y", number("1990.5"));
    later.send().await.expect("updated");
    update("Cliff", "REMOVE #y").send().await.expect("updated");
    let first = update("Dynamite", "SET #y = :y").expression_attribute_values(":y", -1);
    first.send().await.expect("updated");
    let delete = client.delete_item().table_name(&table).key("artist", "Acme").key("song", "Anvil");
    delete.send().await.expect("deleted");
    let page = by_year("").send().await.expect("read");
    assert_eq!(names(&page.items), ["Dynamite", "Echo", "Beep"]);
}

pub(crate) async fn an_index_is_scanned_across_partitions(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let scan = || client.scan().table_name(&table).index_name("by-year");
    let expected = ["Acme Anvil", "Acme Beep", "Acme Cliff", "Acme Echo", "Bolt Anvil"];
    for size in [1, 2, 100] {
        let pages = scan().into_paginator().page_size(size).items().send();
        let items: Vec<Item> = pages.try_collect().await.expect("read");
        let name = |item: &Item| {
            format!(
                "{} {}",
                item["artist"].as_s().unwrap_or("?"),
                item["song"].as_s().unwrap_or("?")
            )
        };
        let found: BTreeSet<_> = items.iter().map(name).collect();
        assert_eq!(
            (items.len(), found),
            (5, expected.map(str::to_owned).into()),
            "pages of {size}"
        );
    }
    let mut count = 0;
    for segment in 0..4 {
        let page = scan().segment(segment).total_segments(4).select(Select::Count).send().await;
        count += page.expect("read").count;
    }
    assert_eq!(count, 5);
}

pub(crate) async fn an_index_returns_its_attributes(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let query = |index: &str| {
        let query = client.query().table_name(&table).index_name(index).limit(1);
        query
            .key_condition_expression("artist = :a AND label = :l")
            .expression_attribute_values(":a", "Acme")
            .expression_attribute_values(":l", "Road")
    };
    let keys = [("artist", "Acme".into()), ("song", "Anvil".into()), ("label", "Road".into())];
    let keys = item(keys);
    let page = query("by-label").send().await.expect("read");
    assert_eq!(page.items, std::slice::from_ref(&keys));
    assert_eq!(page.last_evaluated_key, Some(keys.clone()));
    let mut more = keys;
    more.insert("year".into(), 1987.into());
    let page = query("by-label-too").send().await.expect("read");
    assert_eq!(page.items, std::slice::from_ref(&more));
    more.insert("x".into(), "x".into());
    // Attributes that the index lacks are read from the table.
    let page = query("by-label").select(Select::AllAttributes).send().await.expect("read");
    assert_eq!(page.items, [more]);
    let page = query("by-label").projection_expression("x").send().await.expect("read");
    assert_eq!(page.items, [item([("x", "x".into())])]);
}

pub(crate) async fn invalid_indexes_are_refused(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let kind = ErrorKind::Validation;
    let query = |index: &str, condition: &str| {
        let query = client.query().table_name(&table).index_name(index);
        query.key_condition_expression(condition).expression_attribute_values(":a", "Acme")
    };
    assert_refused(
        query("by-nothing", "artist = :a").send().await,
        kind,
        "The table does not have the specified index: by-nothing",
    );
    assert_refused(
        query("by-year", "artist = :a AND song = :a").send().await,
        kind,
        "Query condition missed key schema element: year",
    );
    let put = client.put_item().table_name(&table).item("artist", "Acme").item("song", "Flop");
    assert_refused(
        put.item("year", "none").send().await,
        kind,
        "One or more parameter values were invalid: Type mismatch for Index Key year Expected: N Actual: S IndexName: \
         by-year",
    );
    let create = client.create_table().table_name("unsorted").partition_key("id", KeyType::S);
    let create = create.local_index("by-year", "year", KeyType::N, IndexProjection::All);
    assert_refused(
        create.send().await,
        kind,
        "One or more parameter values were invalid: Table KeySchema does not have a range key, which is required when \
         specifying a LocalSecondaryIndex",
    );
}

pub(crate) async fn invalid_updates_of_index_keys_are_refused(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let attempted = "The update expression attempted to update";
    for (expression, value, text) in [
        (
            "SET label = :v",
            1.into(),
            "One or more parameter values were invalid: Type mismatch for Index Key label Expected: S Actual: N IndexName: \
             by-label"
                .to_owned(),
        ),
        (
            "SET #y = x, z = :v",
            1.into(),
            format!("{attempted} the secondary index key to unsupported type"),
        ),
        (
            "SET label = :v",
            "".into(),
            format!(
                "One or more parameter values are not valid. {attempted} a secondary index key to a value that is not supported. \
                 The AttributeValue for a key attribute cannot contain an empty string value."
            ),
        ),
        (
            "SET label = :v",
            "x".repeat(1025).into(),
            format!("{attempted} the secondary index key beyond allowed size limits"),
        ),
    ] {
        let update = client.update_item().table_name(&table).key("artist", "Acme");
        let update = update.key("song", "Anvil").update_expression(expression);
        let update = update.expression_attribute_values(":v", AttributeValue::clone(&value));
        let names = expression.contains('#').then_some(("#y", "year"));
        let update = names.into_iter().fold(update, |update, (key, name)| {
            update.expression_attribute_names(key, name)
        });
        assert_refused(update.send().await, ErrorKind::Validation, &text);
    }
}

pub(crate) async fn nested_paths_into_key_attributes_are_refused(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let text = |key: &str| {
        format!(
            "Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: {key}"
        )
    };
    let get = |projection: &str| {
        let get = client.get_item().table_name(&table).key("artist", "Acme").key("song", "Anvil");
        get.projection_expression(projection).send()
    };
    let kind = ErrorKind::Validation;
    assert_refused(get("label.a, song.a").await, kind, &text("Key: song"));
    assert_refused(get("label[0]").await, kind, &text("IndexKey: label"));
    let scan = client.scan().table_name(&table).filter_expression("attribute_exists(artist.a)");
    assert_refused(scan.send().await, kind, &text("Key: artist"));
    let query = client.query().table_name(&table).key_condition_expression("artist = :a");
    let query = query.expression_attribute_values(":a", "Acme");
    assert_refused(
        query.filter_expression("label[1] = :a").send().await,
        kind,
        &text("IndexKey: label"),
    );
    let update = client.update_item().table_name(&table).key("artist", "Acme").key("song", "Beep");
    let update = update.update_expression("SET x = song.a");
    assert_refused(update.send().await, kind, &text("Key: song"));
}

pub(crate) async fn writes_return_the_size_of_item_collections(deployment: Deployment) {
    let (client, table) = songs(deployment).await;
    let put = |song: &str| {
        let put = client.put_item().table_name(&table).item("artist", "Acme").item("song", song);
        put.item("text", "x".repeat(1_000))
    };
    assert_eq!(put("Fire").send().await.expect("put").item_collection_metrics, None);
    let response = put("Gong").return_item_collection_metrics(true).send().await.expect("put");
    let before = response.item_collection_metrics.expect("metrics were requested");
    assert_eq!(before.item_collection_key, item([("artist", "Acme".into())]));
    assert_eq!(before.size_estimate_range_gb(), [0.0, 1.0]);
    let key = |song: &str| item([("artist", "Acme".into()), ("song", song.into())]);
    let other = item([("artist", "Zinc".into()), ("song", "Anvil".into()), ("year", 1960.into())]);
    let batch = client.batch_write_item().delete(&table, key("Fire")).delete(&table, key("Gong"));
    let batch = batch.put(&table, other).return_item_collection_metrics(true);
    let mut collections = batch.send().await.expect("written").item_collection_metrics;
    let mut collections = collections.remove(&table).expect("metrics were requested");
    collections.sort_by_key(|metrics| metrics.size_bytes);
    let [zinc, acme] = &collections[..] else { panic!("two collections: {collections:?}") };
    // The names and values count for the item and for its entry in the index by year.
    let bytes = "artistZincsongAnvilyear".len() as u64 + 3;
    assert_eq!(
        (zinc.item_collection_key.clone(), zinc.size_bytes),
        (item([("artist", "Zinc".into())]), 2 * bytes)
    );
    let deleted_bytes = |song: &str| "artistAcmetextsong".len() + song.len() + 1_000;
    assert_eq!(
        before.size_bytes - acme.size_bytes,
        (deleted_bytes("Fire") + deleted_bytes("Gong")) as u64
    );
}
