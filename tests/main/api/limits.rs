//! Limits: the largest allowed values work, and larger ones are refused.

use std::collections::BTreeMap;

use stator::{AttributeValue, ErrorKind, KeyType};

use super::deployments::Deployment;
use super::items::{get, item};
use super::tables::assert_refused;

const ITEM_MAX: usize = 400 * 1024;

pub(crate) async fn the_item_size_limit_is_enforced(deployment: Deployment) {
    let (client, table) = deployment.table(("id", KeyType::S), None).await;
    // These names count, too: "id", "large" and "text".
    let largest = "x".repeat(ITEM_MAX - "idlargetext".len());
    let full_item = item([("id", "large".into()), ("text", largest.clone().into())]);
    let put = |text: String| {
        client.put_item().table_name(&table).item("id", "large").item("text", text).send()
    };
    put(largest.clone()).await.expect("just fits");
    assert_eq!(get(&client, &table, "large").await, Some(full_item.clone()));
    let text = "Item size has exceeded the maximum allowed size";
    assert_refused(put(largest.clone() + "x").await, ErrorKind::Validation, text);
    let grow = client.update_item().table_name(&table).key("id", "large");
    let grow = grow.update_expression("SET more = :m").expression_attribute_values(":m", "");
    let text = "Item size to update has exceeded the maximum allowed size";
    assert_refused(grow.send().await, ErrorKind::Validation, text);
    assert_eq!(get(&client, &table, "large").await, Some(full_item.clone()));
    // The largest item fits into an answer, and into the detail of an error.
    let conditional = client.put_item().table_name(&table).item("id", "large");
    let conditional = conditional.condition_expression("attribute_not_exists(id)");
    let conditional = conditional
        .return_old_on_condition_failure(true)
        .send()
        .await
        .expect_err("the item exists");
    assert!(conditional.is_conditional_check_failed(), "{conditional}");
    assert_eq!(conditional.item().and_then(|item| item.decode().ok()), Some(full_item));
}

pub(crate) async fn the_key_size_limits_are_enforced(deployment: Deployment) {
    let (client, table) = deployment.table(("p", KeyType::S), Some(("q", KeyType::S))).await;
    let put = |partition: usize, sort: usize| {
        let put = client.put_item().table_name(&table).item("p", "p".repeat(partition));
        put.item("q", "q".repeat(sort)).send()
    };
    put(2048, 1024).await.expect("just fits");
    put(1, 1).await.expect("just fits");
    let get = client.get_item().table_name(&table).key("p", "p".repeat(2048));
    let found = get.key("q", "q".repeat(1024)).send().await.expect("read").item;
    assert!(found.is_some());
    assert_refused(
        put(2049, 1).await,
        ErrorKind::Validation,
        "One or more parameter values were invalid: Size of hashkey has exceeded the maximum size limit of2048 bytes",
    );
    assert_refused(
        put(1, 1025).await,
        ErrorKind::Validation,
        "One or more parameter values were invalid: Aggregated size of all range keys has exceeded the size limit of \
         1024 bytes",
    );
}

pub(crate) async fn the_nesting_limit_is_enforced(deployment: Deployment) {
    let (client, table) = deployment.table(("id", KeyType::S), None).await;
    let nested = |levels: usize| {
        (0..levels).fold(AttributeValue::from("deep"), |inner, _| {
            AttributeValue::M(BTreeMap::from([("m".to_owned(), inner)]))
        })
    };
    let put = |levels: usize| {
        client.put_item().table_name(&table).item("id", "a").item("m", nested(levels)).send()
    };
    put(31).await.expect("just fits");
    let full_item = item([("id", "a".into()), ("m", nested(31))]);
    assert_eq!(get(&client, &table, "a").await, Some(full_item.clone()));
    // Items in a batch have the deepest nesting in messages.
    let mut batched = full_item.clone();
    batched.insert("id".into(), "b".into());
    let write = client.batch_write_item().put(&table, batched.clone()).send().await;
    assert!(write.expect("written").unprocessed_items.is_empty());
    let read = client.batch_get_item().key(&table, item([("id", "b".into())])).send().await;
    assert_eq!(read.expect("read").responses[&table], [batched]);
    let error = put(32).await.expect_err("too deep");
    assert_eq!(error.kind(), ErrorKind::Validation, "{error}");
    assert!(error.message().contains("nest") || error.message().contains("Nest"), "{error}");
}
