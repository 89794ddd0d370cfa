//! Vector indexes in DynamoDB's API: definitions, transactions, restores, imports and dumps.

use serde_json::{Value, json};
use stator::{DistanceFunction, IndexProjection, KeyType, LocalOptions, VectorIndex};
use stator_test_support::process::{Database, directory};

use super::disaster::run;
use super::http::{Node, has_ended, table, with};
use super::*;

const ON_DEMAND: &str = "Vector indexes are only supported for PAY_PER_REQUEST tables";

fn index(name: &str) -> Value {
    json!({
        "IndexName": name, "VectorAttribute": {"AttributeName": "v"},
        "Dimensions": 2, "DistanceFunction": "EUCLIDEAN",
        "SearchSchema": [
            {"AttributeName": "shop", "SearchSchemaElementType": "HASH"},
            {"AttributeName": "year", "SearchSchemaElementType": "INLINE_FILTER"},
        ],
        "Projection": {"ProjectionType": "KEYS_ONLY"},
    })
}

fn typed_index(name: &str) -> VectorIndex {
    VectorIndex::new(name, "v", 2, DistanceFunction::Euclidean)
        .partitioned_by("shop", KeyType::N)
        .filtered_by("year", KeyType::N)
        .with_projection(IndexProjection::KeysOnly)
}

fn attributes(names: &[&str]) -> Value {
    names.iter().map(|name| json!({"AttributeName": name, "AttributeType": "N"})).collect()
}

/// A table with the global index `by-year` and the vector index `near`.
fn definition(name: &str) -> Value {
    let attributes = attributes(&["id", "shop", "year"]);
    with(
        table(name),
        &json!({"AttributeDefinitions": attributes, "VectorIndexes": [index("near")]}),
    )
}

fn item(id: u32) -> Value {
    let id = json!({"N": id.to_string()});
    json!({"id": id, "shop": {"N": "7"}, "v": {"L": [id, {"N": "0"}]}})
}

fn units() -> Value {
    json!({"ReadCapacityUnits": 1, "WriteCapacityUnits": 1})
}

async fn ok(node: &Node, operation: &str, body: &Value) -> Value {
    let answer = node.call(operation, body).await;
    assert!(answer.get("__type").is_none(), "{body}: {answer}");
    answer
}

async fn assert_refused(node: &Node, operation: &str, body: &Value, text: &str) {
    let answer = node.call(operation, body).await.to_string();
    assert!(answer.contains(text), "{body}: {answer} lacks {text}");
}

/// A node with the table `music` and three items.
async fn start(dir: &Path) -> Node {
    let node = Node::start(dir).await;
    ok(&node, "CreateTable", &definition("music")).await;
    node.client.wait_until_active("music").await.expect("active");
    for id in 1..=3 {
        ok(&node, "PutItem", &json!({"TableName": "music", "Item": item(id)})).await;
    }
    node
}

/// Checks the definition of an index, and waits until a search finds the three items in order.
async fn assert_finds(node: &Node, table: &str, name: &str) {
    node.client.wait_until_indexed(table, name).await.expect("indexed");
    let all = node.client.vector_indexes(table).await.expect("described");
    assert!(all.iter().any(|it| it.index == typed_index(name)), "{all:?}");
    let search = json!({
        "TableName": table, "IndexName": name, "TopK": 9, "SearchVector": [{"N": "2.1"}, {"N": "0"}],
        "SearchConditionExpression": "shop = :s", "ExpressionAttributeValues": {":s": {"N": "7"}},
    });
    let wait = Wait::start();
    loop {
        let answer = node.call("SearchVectors", &search).await;
        let results = answer["SearchResults"].as_array().into_iter().flatten();
        if results.filter_map(|it| it["Item"]["id"]["N"].as_str()).eq(["2", "3", "1"]) {
            return;
        }
        wait.again(format!("{table}: {answer}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_is_described_added_and_deleted() {
    let dir = directory();
    let node = start(dir.path()).await;
    assert_finds(&node, "music", "near").await;
    let described = ok(&node, "DescribeTable", &json!({"TableName": "music"})).await;
    let (table, found) = (&described["Table"], &described["Table"]["VectorIndexes"][0]);
    let state = json!({
        "IndexArn": format!("{}/index/near", table["TableArn"].as_str().expect("an ARN")),
        "IndexStatus": "ACTIVE", "ItemCount": found["ItemCount"].as_u64().expect("a count"),
        "IndexSizeBytes": found["IndexSizeBytes"].as_u64().expect("a size"),
    });
    assert_eq!(*found, with(index("near"), &state));
    assert_eq!(table["AttributeDefinitions"], attributes(&["id", "shop", "year"]));
    assert_eq!(table["GlobalSecondaryIndexes"].as_array().map(Vec::len), Some(1), "{table}");

    let music = |more: Value| with(json!({"TableName": "music"}), &more);
    let delete = |name: &str| json!([{"Delete": {"IndexName": name}}]);
    let create = json!({"VectorIndexUpdates": [{"Create": index("later")}]});
    let provisioned = json!({
        "BillingMode": "PROVISIONED", "ProvisionedThroughput": units(),
        "GlobalSecondaryIndexUpdates": [{"Update": {"IndexName": "by-year", "ProvisionedThroughput": units()}}],
    });
    let both = json!({"VectorIndexUpdates": delete("near"), "GlobalSecondaryIndexUpdates": delete("by-year")});
    for (change, text) in [
        (create.clone(), "One element in SearchSchema is not defined"),
        (provisioned.clone(), ON_DEMAND),
        (both, "LimitExceededException"),
        (json!({"VectorIndexUpdates": [{}]}), "either Create or Delete"),
        (json!({"VectorIndexUpdates": delete("none")}), "ResourceNotFoundException"),
        (json!({"VectorIndexUpdates": delete("by-year")}), "not a VectorIndex"),
        (json!({"GlobalSecondaryIndexUpdates": delete("near")}), "not a GlobalSecondaryIndex"),
    ] {
        assert_refused(&node, "UpdateTable", &music(change), text).await;
    }
    ok(&node, "UpdateTable", &music(json!({"VectorIndexUpdates": delete("near")}))).await;
    let wait = Wait::start();
    while !node.client.vector_indexes("music").await.expect("described").is_empty() {
        wait.again("the index is not deleted".to_owned()).await;
    }
    node.client.wait_until_active("music").await.expect("active");
    ok(&node, "UpdateTable", &music(provisioned)).await;
    let create =
        with(music(create), &json!({"AttributeDefinitions": attributes(&["shop", "year"])}));
    assert_refused(&node, "UpdateTable", &create, ON_DEMAND).await;

    let create = with(create, &json!({"BillingMode": "PAY_PER_REQUEST"}));
    let answer = ok(&node, "UpdateTable", &create).await;
    let (table, new) =
        (&answer["TableDescription"], &answer["TableDescription"]["VectorIndexes"][0]);
    let states = json!([table["TableStatus"], new["IndexStatus"], new["Backfilling"]]);
    assert_eq!(states, json!(["UPDATING", "CREATING", false]));
    assert_finds(&node, "music", "later").await;
    let deleted = ok(&node, "DeleteTable", &music(json!({}))).await;
    assert_eq!(deleted["TableDescription"].get("VectorIndexes"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_definitions_are_refused() {
    let dir = directory();
    let node = Node::start(dir.path()).await;
    let second =
        |more: Value| json!({"VectorIndexes": [index("near"), with(index("other"), &more)]});
    let six = Value::from_iter((0..6).map(|at| index(&format!("near{at}"))));
    let hash = |name: &str| json!({"AttributeName": name, "SearchSchemaElementType": "HASH"});
    let provisioned = json!({
        "BillingMode": "PROVISIONED", "ProvisionedThroughput": units(), "GlobalSecondaryIndexes": null,
    });
    let conflict = "Conflicting attribute definition for 'v'.";
    for (change, text) in [
        (provisioned, ON_DEMAND),
        (second(json!({"Dimensions": 4097})), "between 1 and 4096 inclusive."),
        (second(json!({"Dimensions": 4_294_967_298_u64})), "between 1 and 4096 inclusive."),
        (second(json!({"Dimensions": 3})), conflict),
        (second(json!({"IndexName": "by-year"})), "Duplicate index name: by-year"),
        (second(json!({"SearchSchema": [hash("shop"), hash("year")]})), "at most one HASH"),
        (second(json!({"SearchSchema": [hash("none")]})), "is not defined in attribute"),
        (json!({"AttributeDefinitions": attributes(&["id", "shop", "year", "v"])}), conflict),
        (json!({"VectorIndexes": six}), "VectorIndex count exceeds the per-table limit of 5"),
    ] {
        assert_refused(&node, "CreateTable", &with(definition("music"), &change), text).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_rebuilds_all_indexes_or_the_chosen_ones() {
    let dir = directory();
    let node = start(dir.path()).await;
    let client = &node.client;
    let backup = client.create_backup().table_name("music").backup_name("first");
    let arn = backup.send().await.expect("created").backup_arn;
    await_backup(client, &arn).await;
    let described = ok(&node, "DescribeBackup", &json!({"BackupArn": arn})).await;
    let features = &described["BackupDescription"]["SourceTableFeatureDetails"];
    assert_eq!(features["VectorIndexes"], json!([index("near")]));

    let request =
        |name: &str, more: &Value| with(json!({"BackupArn": arn, "TargetTableName": name}), more);
    let other = with(index("near"), &json!({"DistanceFunction": "COSINE"}));
    let provisioned = json!({
        "BillingModeOverride": "PROVISIONED", "ProvisionedThroughputOverride": units(),
        "GlobalSecondaryIndexOverride": [],
    });
    for (more, text) in
        [(json!({"VectorIndexOverride": [other]}), "does not match"), (provisioned, ON_DEMAND)]
    {
        assert_refused(&node, "RestoreTableFromBackup", &request("bad", &more), text).await;
    }
    for (name, more, kept) in [
        ("all", json!({"GlobalSecondaryIndexOverride": []}), Some("near")),
        ("chosen", json!({"VectorIndexOverride": [index("renamed")]}), Some("renamed")),
        ("none", json!({"VectorIndexOverride": []}), None),
    ] {
        let answer = ok(&node, "RestoreTableFromBackup", &request(name, &more)).await;
        assert_eq!(answer["TableDescription"]["VectorIndexes"][0]["IndexName"].as_str(), kept);
        client.wait_until_active(name).await.expect("restored");
        if let Some(kept) = kept {
            assert_finds(&node, name, kept).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_moment_has_the_vectors_of_that_moment() {
    let dir = directory();
    let node = start(dir.path()).await;
    let client = &node.client;
    let put = |item: Value| json!({"TableName": "music", "Item": item});
    let far = |id: u32| with(item(id), &json!({"v": item(9)["v"]}));
    // The restore must take this item's right vector from the archived changes.
    ok(&node, "PutItem", &put(far(2))).await;
    let enable = client.update_continuous_backups().table_name("music").enabled(true);
    enable.send().await.expect("enabled");
    ok(&node, "PutItem", &put(item(2))).await;
    let moment_ms = moment().await;
    ok(&node, "PutItem", &put(far(3))).await;
    ok(&node, "PutItem", &put(item(4))).await;
    client.delete_item().table_name("music").key("id", 1).send().await.expect("deleted");

    // A backup makes all partitions upload at once.
    let backup = client.create_backup().table_name("music").backup_name("first");
    await_backup(client, &backup.send().await.expect("created").backup_arn).await;
    let window = || client.describe_continuous_backups().table_name("music").send();
    let wait = Wait::start();
    while window().await.expect("described").latest_ms < moment_ms {
        wait.again(format!("{moment_ms} is not uploaded")).await;
    }
    for (target, overrides, name) in
        [("all", Value::Null, "near"), ("chosen", json!([index("renamed")]), "renamed")]
    {
        let request = json!({
            "SourceTableName": "music", "TargetTableName": target, "VectorIndexOverride": overrides,
            "RestoreDateTime": Duration::from_millis(moment_ms).as_secs_f64(),
        });
        ok(&node, "RestoreTableToPointInTime", &request).await;
        client.wait_until_active(target).await.expect("restored");
        assert_finds(&node, target, name).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_value_cancels_a_transaction_with_its_reason() {
    let dir = directory();
    let node = start(dir.path()).await;
    let tagged = VectorIndex::new("tagged", "w", 1, DistanceFunction::Cosine);
    let add = node.client.add_vector_index("music", tagged.partitioned_by("tag", KeyType::S));
    add.send().await.expect("added");
    node.client.wait_until_indexed("music", "tagged").await.expect("indexed");
    let put = |item: Value| json!({"Put": {"TableName": "music", "Item": item}});
    let vector = |second: Value| json!({"L": [{"N": "1"}, second]});
    for (name, value, end) in [
        ("v", json!({"S": "x"}), "v, Expected: 32-bit floating point number list IndexName: near"),
        ("v", json!({"L": []}), "v, Expected: 2, Actual: 0 IndexName: near"),
        ("v", vector(json!({"S": "x"})), "floating point number, Actual: S. IndexName: near"),
        ("v", vector(json!({"N": "1e39"})), "[-3.4028235E38, 3.4028235E38]. IndexName: near"),
        ("shop", json!({"S": "x"}), "mismatch. Expected: N, Actual: S. IndexName: near"),
        // An empty key of a global index would refuse the request instead.
        ("tag", json!({"S": ""}), "empty string value. IndexName: tagged, IndexKey: tag"),
    ] {
        let update = json!({"Update": {
            "TableName": "music", "Key": {"id": {"N": "1"}}, "UpdateExpression": "SET #a = :a",
            "ExpressionAttributeNames": {"#a": name}, "ExpressionAttributeValues": {":a": value},
        }});
        for invalid in [put(with(item(1), &json!({name: value}))), update] {
            let request = json!({"TransactItems": [put(item(4)), invalid]});
            let answer = node.call("TransactWriteItems", &request).await;
            let reasons = &answer["CancellationReasons"];
            assert_eq!(reasons[1]["Code"], "ValidationError", "{request}: {answer}");
            assert_eq!(reasons[0]["Code"], "None", "{request}: {answer}");
            let message = reasons[1]["Message"].as_str().expect("a message");
            assert!(message.ends_with(end), "{request}: {answer}");
        }
    }
    assert_eq!(items(&node.client, "music").await.len(), 3);
    assert_finds(&node, "music", "near").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_defines_an_index_and_skips_invalid_vectors() {
    let dir = directory();
    let node = Node::start(dir.path()).await;
    let invalid = with(item(4), &json!({"v": {"L": []}}));
    let lines = [item(1), invalid, item(2), item(3)].map(|it| json!({"Item": it}).to_string());
    std::fs::write(node.bucket.join("rows"), lines.join("\n")).expect("written");
    let job =
        node.import("music", "rows", json!({"TableCreationParameters": definition("music")})).await;
    assert_eq!(job["ErrorCount"], 1, "{job}");
    assert_finds(&node, "music", "near").await;

    let table = node.client.create_table().table_name("typed").partition_key("id", KeyType::N);
    let import = node.client.import_table(table.vector_index(typed_index("near")));
    let arn = import.bucket("files").prefix("rows").send().await.expect("started").arn;
    let started = json!({"ImportTableDescription": {"ImportArn": arn}});
    let job = node.wait("Import", &started, has_ended).await;
    assert_eq!(job["TableCreationParameters"]["VectorIndexes"], json!([index("near")]));
    assert_finds(&node, "typed", "near").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_creates_the_indexes_of_a_dump() {
    let dir = directory();
    let node = start(dir.path()).await;
    let database = Database::at(format!("http://{}", node.address));
    let file = dir.path().join("music.dump");
    std::fs::write(&file, run(&database, "dump music")).expect("written");
    database.run(&["load", "copy", file.to_str().expect("UTF-8")]).ok();
    assert_finds(&node, "copy", "near").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_template_defines_an_index() {
    let dir = directory();
    let mut properties = definition("music");
    properties["VectorIndexes"][0]["Dimensions"] = "2".into();
    let table = json!({"Type": "AWS::DynamoDB::Table", "Properties": properties});
    let file = dir.path().join("template.json");
    std::fs::write(&file, json!({"Resources": {"Music": table}}).to_string()).expect("written");
    let server = LocalOptions::new().init(file).start().await.expect("started");
    let all = server.client().vector_indexes("music").await.expect("described");
    assert_eq!(Vec::from_iter(all.into_iter().map(|it| it.index)), [typed_index("near")]);
}
