//! Keys of all types.

use bytes::Bytes;
use stator::{AttributeValue, ErrorKind, KeyType};

use super::deployments::Deployment;
use super::items::{item, number};
use super::tables::assert_refused;

pub(crate) async fn keys_of_every_type_find_their_items(deployment: Deployment) {
    let texts: Vec<AttributeValue> =
        ["a", "b", "a\0", "été", &"long".repeat(100)].map(AttributeValue::from).into();
    let numbers: Vec<AttributeValue> =
        ["0", "-1", "1", "1e125", "-1e-130", "3.14159265358979323846"].map(number).into();
    let binaries: Vec<AttributeValue> = [&[0][..], &[0, 0], &[255], &[0, 255], b"abc"]
        .map(|bytes| AttributeValue::from(Bytes::from_static(bytes)))
        .into();
    let types = [(KeyType::S, texts), (KeyType::N, numbers), (KeyType::B, binaries)];
    // Use each type once as partition key and once as sort key.
    for (at, (partition_type, partition_keys)) in types.iter().enumerate() {
        let (sort_type, sort_keys) = &types[(at + 1) % types.len()];
        let (client, table) =
            deployment.table(("p", *partition_type), Some(("q", *sort_type))).await;
        let pairs = || {
            let pair = |partition: &AttributeValue| {
                let partition = partition.clone();
                sort_keys.iter().map(move |sort| (partition.clone(), sort.clone()))
            };
            (0..).zip(partition_keys.iter().flat_map(pair))
        };
        for (count, (partition, sort)) in pairs() {
            let put = client.put_item().table_name(&table).item("p", partition).item("q", sort);
            put.item("count", count).send().await.expect("put");
        }
        for (count, (partition, sort)) in pairs() {
            let get = client.get_item().table_name(&table);
            let get = get.key("p", partition.clone()).key("q", sort.clone());
            let found = get.send().await.expect("read").item.expect("an item");
            assert_eq!(found["count"], AttributeValue::from(count), "{partition:?} {sort:?}");
        }
        client.delete_table().table_name(&table).send().await.expect("deleted");
    }
}

pub(crate) async fn equal_numbers_are_one_key(deployment: Deployment) {
    let (client, table) = deployment.table(("id", KeyType::N), None).await;
    for written in ["1", "1.0", "1e0", "0.1E+1"] {
        let put = client.put_item().table_name(&table).item("id", number(written));
        put.item("as", written).send().await.expect("put");
    }
    let found = client.get_item().table_name(&table).key("id", 1).send().await.expect("read");
    assert_eq!(found.item, Some(item([("id", 1.into()), ("as", "0.1E+1".into())])));
    assert_eq!(client.scan().table_name(&table).send().await.expect("scanned").count, 1);
}

pub(crate) async fn invalid_keys_are_refused(deployment: Deployment) {
    let (client, table) = deployment.table(("p", KeyType::S), Some(("q", KeyType::N))).await;
    let kind = ErrorKind::Validation;
    let schema = "The provided key element does not match the schema";
    let get = || client.get_item().table_name(&table);
    assert_refused(get().key("p", "a").send().await, kind, schema);
    assert_refused(get().key("p", "a").key("q", "text").send().await, kind, schema);
    assert_refused(get().key("p", "a").key("q", 1).key("r", 1).send().await, kind, schema);
    let put = || client.put_item().table_name(&table);
    assert_refused(
        put().item("p", "a").send().await,
        kind,
        "One or more parameter values were invalid: Missing the key q in the item",
    );
    assert_refused(
        put().item("p", 1).item("q", 1).send().await,
        kind,
        "One or more parameter values were invalid: Type mismatch for key p expected: S actual: N",
    );
    let empty = "One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an \
                 empty string value. Key: p";
    assert_refused(put().item("p", "").item("q", 1).send().await, kind, empty);
    assert_refused(get().key("p", "").key("q", 1).send().await, kind, empty);
}
