//! Keys, indexes and capacity that CreateTable and UpdateTable refuse, with the texts of DynamoDB.

use serde_json::{Value, json};

use super::refusal;
use super::tables::{created, units, updated};

fn key(names: &[(&str, &str)]) -> Value {
    names.iter().map(|(name, kind)| json!({"AttributeName": name, "KeyType": kind})).collect()
}

fn index(name: &str, keys: &[(&str, &str)]) -> Value {
    json!({"IndexName": name, "KeySchema": key(keys), "Projection": {"ProjectionType": "ALL"}})
}

fn invalid(problem: &str) -> String {
    format!("One or more parameter values were invalid: {problem}")
}

#[test]
fn invalid_new_tables() {
    const HASH: (&str, &str) = ("a", "HASH");
    const RANGE: (&str, &str) = ("b", "RANGE");
    let definition = |name: &str| json!({"AttributeName": name, "AttributeType": "S"});
    let table = json!({
        "TableName": "abc",
        "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [definition("a"), definition("b"), definition("c")],
        "KeySchema": key(&[HASH, RANGE]),
    });
    let local = |indexes: Value| json!({ "LocalSecondaryIndexes": indexes });
    let global = |indexes: Value| json!({ "GlobalSecondaryIndexes": indexes });
    let many = |count: usize| -> Value {
        (0..count).map(|n| index(&format!("index-{n}"), &[HASH, ("c", "RANGE")])).collect()
    };
    let schema = |problem: &str| format!("Invalid KeySchema: {problem}");
    let same = "Both the Hash Key and the Range Key element in the KeySchema have the same name";
    let including = |names: Value| {
        let mut index = index("one", &[HASH]);
        index["Projection"] = json!({"ProjectionType": "INCLUDE", "NonKeyAttributes": names});
        global(json!([index]))
    };
    for (more, text) in [
        (
            json!({"AttributeDefinitions": null, "KeySchema": null}),
            "2 validation errors detected: Value null at 'attributeDefinitions' failed to satisfy constraint: Member must not be null; \
             Value null at 'keySchema' failed to satisfy constraint: Member must not be null"
                .to_owned(),
        ),
        (
            json!({"KeySchema": key(&[HASH, RANGE, ("c", "RANGE")])}),
            "1 validation error detected: Value '[...]' at 'keySchema' failed to satisfy constraint: Member must have length less \
             than or equal to 2"
                .to_owned(),
        ),
        (
            json!({"BillingMode": null, "ProvisionedThroughput": units(1_000_000_000_001, 1_000_000_000_002)}),
            "Given value 1000000000001 for ReadCapacityUnits is out of bounds".to_owned(),
        ),
        (json!({"KeySchema": key(&[HASH, HASH])}), same.to_owned()),
        (
            json!({"KeySchema": key(&[RANGE, HASH])}),
            schema("The first KeySchemaElement is not a HASH key type"),
        ),
        (
            json!({"KeySchema": key(&[HASH, ("b", "HASH")])}),
            schema("The second KeySchemaElement is not a RANGE key type"),
        ),
        (local(json!([])), invalid("List of LocalSecondaryIndexes is empty")),
        (
            json!({"KeySchema": key(&[HASH]), "LocalSecondaryIndexes": [index("one", &[RANGE])]}),
            invalid(
                "Table KeySchema does not have a range key, which is required when specifying a LocalSecondaryIndex",
            ),
        ),
        (
            local(json!([index("one", &[("b", "HASH")])])),
            invalid("Index KeySchema does not have a range key for index: one"),
        ),
        (
            local(json!([index("one", &[("b", "HASH"), ("c", "RANGE")])])),
            invalid(
                "Index KeySchema does not have the same leading hash key as table KeySchema for index: one. index hash key: b, \
                 table hash key: a",
            ),
        ),
        (
            local(json!([index("one", &[HASH, RANGE]), index("one", &[HASH, RANGE]), index("two", &[RANGE])])),
            invalid("Duplicate index name: one"),
        ),
        (local(many(6)), invalid("Number of LocalSecondaryIndexes exceeds per-table limit of 5")),
        (global(many(21)), invalid("GlobalSecondaryIndex count exceeds the per-table limit of 20")),
        (
            json!({"LocalSecondaryIndexes": many(1), "GlobalSecondaryIndexes": many(1)}),
            invalid("Duplicate index name: index-0"),
        ),
        (
            global(json!([index("one", &[HASH, RANGE, ("c", "HASH")])])),
            invalid("All HASH key attributes must precede RANGE key attributes in the KeySchema"),
        ),
        (
            global(json!([index("one", &[HASH, RANGE, RANGE])])),
            "The KeySchema contains multiple key attributes with the same name".to_owned(),
        ),
        (including(json!(["d", "e", "d"])), invalid("Duplicate element in NonKeyAttributes: d")),
        (
            global(json!([index("one", &[HASH])])),
            invalid(
                "Some AttributeDefinitions are not used. AttributeDefinitions: [a, b, c], keys used: [a, b]",
            ),
        ),
        (
            json!({
                "AttributeDefinitions": [definition("a"), definition("b")], "BillingMode": null,
                "ProvisionedThroughput": units(1, 1), "OnDemandThroughput": {"MaxReadRequestUnits": 1},
            }),
            invalid(
                "MaxReadRequestUnits for OnDemandThroughput cannot be specified when table BillingMode is PROVISIONED.",
            ),
        ),
    ] {
        let mut body = table.clone();
        for (name, value) in more.as_object().expect("members") {
            body[name] = value.clone();
        }
        assert_eq!(refusal("CreateTable", &body.to_string()).1, Some(text), "{more}");
    }
}

#[test]
fn invalid_updates() {
    let provisioned = created(&json!({"ProvisionedThroughput": units(5, 5)}));
    let on_demand = created(&json!({"BillingMode": "PAY_PER_REQUEST"}));
    let definitions = json!([{"AttributeName": "b", "AttributeType": "S"}]);
    let indexes = |updates: Value| json!({"AttributeDefinitions": definitions, "GlobalSecondaryIndexUpdates": updates});
    let create = |name: &str| json!({"Create": index(name, &[("b", "HASH")])});
    let delete = |name: &str| json!({"Delete": {"IndexName": name}});
    let with = |mut body: Value, name: &str, value: Value| {
        body[name] = value;
        body
    };
    let stream = json!({"StreamEnabled": false});
    let warm = json!({"ReadUnitsPerSecond": 13_000});
    let twice =
        "Only one global secondary index update per index is allowed simultaneously. Index: one";
    for (options, body, text) in [
        (
            &on_demand,
            json!({"BillingMode": "PAY_PER_REQUEST", "ProvisionedThroughput": units(1, 1)}),
            invalid("ProvisionedThroughput cannot be specified when BillingMode is PAY_PER_REQUEST"),
        ),
        (&on_demand, indexes(json!([])), invalid("List of GlobalSecondaryIndexUpdates is empty")),
        (&on_demand, indexes(json!([{}, create("one"), delete("one")])), invalid(twice)),
        (
            &on_demand,
            indexes(json!([{}, {"Create": create("one")["Create"], "Delete": {"IndexName": "two"}}])),
            invalid("Only one global secondary index action is allowed per GlobalSecondaryIndexUpdate object"),
        ),
        (
            &on_demand,
            indexes(json!([create("one"), {}])),
            invalid(
                "One of GlobalSecondaryIndexUpdate.Update, GlobalSecondaryIndexUpdate.Create, \
                 GlobalSecondaryIndexUpdate.Delete must not be null",
            ),
        ),
        (
            &on_demand,
            indexes(json!([create("one"), delete("two")])),
            "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table".to_owned(),
        ),
        (
            &on_demand,
            json!({"GlobalSecondaryIndexUpdates": [create("one")]}),
            invalid("AttributeDefinitions is not specified for index: one"),
        ),
        (
            &on_demand,
            with(indexes(json!([create("one")])), "WarmThroughput", warm.clone()),
            invalid("Create global secondary index cannot be specified when updating WarmThroughput"),
        ),
        (
            &on_demand,
            with(indexes(json!([create("one")])), "StreamSpecification", stream.clone()),
            invalid("You cannot create or delete index while changing stream status"),
        ),
        (
            &provisioned,
            json!({"StreamSpecification": stream, "ProvisionedThroughput": units(1, 1)}),
            invalid("You cannot modify stream status while updating table IOPS"),
        ),
        (
            &on_demand,
            json!({"WarmThroughput": warm, "TableClass": "STANDARD"}),
            invalid("TableClass modification must be the only operation in the request"),
        ),
        (
            &provisioned,
            indexes(json!([{"Update": {"IndexName": "by-year", "ProvisionedThroughput": units(6, 6), "WarmThroughput": warm}}])),
            invalid("WarmThroughput must be the only operation in the request for index: by-year"),
        ),
        (
            &on_demand,
            indexes(json!([{"Update": {"IndexName": "by-year", "ProvisionedThroughput": units(1, 1)}}])),
            invalid(
                "The only Updates for index: by-year when TableThroughputMode is PAY_PER_REQUEST can be to OnDemandThroughput, \
                 WarmThroughput",
            ),
        ),
        (
            &provisioned,
            indexes(json!([{"Update": {"IndexName": "by-year", "ProvisionedThroughput": units(5, 5)}}])),
            "The provisioned throughput for the index by-year will not change. The requested value equals the current value. Current \
             ReadCapacityUnits provisioned for the index: 5. Requested ReadCapacityUnits: 5. Current WriteCapacityUnits provisioned \
             for the index: 5. Requested WriteCapacityUnits: 5. Refer to the Amazon DynamoDB Developer Guide for current limits and \
             how to request higher limits."
                .to_owned(),
        ),
        (
            &provisioned,
            indexes(json!([{"Update": {"IndexName": "by-year", "WarmThroughput": {}}}])),
            invalid("WarmThroughput must have at least one of ReadUnitsPerSecond or WriteUnitsPerSecond specified for index: by-year"),
        ),
        (
            &on_demand,
            json!({"ReplicaUpdates": [{"Create": {"RegionName": "a"}}, {"Delete": {"RegionName": "b"}}]}),
            "Update table operation with more than one create or delete replica actions not allowed".to_owned(),
        ),
    ] {
        let error = updated(options, &body, 2_000_000).expect_err(&text);
        assert_eq!(error.message(), text, "{body}");
    }
    // These combinations are allowed.
    for body in [
        json!({"WarmThroughput": warm, "GlobalSecondaryIndexUpdates": [{"Update": {"IndexName": "by-year", "WarmThroughput": warm}}]}),
        json!({"BillingMode": "PAY_PER_REQUEST", "OnDemandThroughput": {"MaxReadRequestUnits": 9}}),
        json!({"BillingMode": "PAY_PER_REQUEST", "StreamSpecification": {"StreamEnabled": false}}),
    ] {
        assert!(updated(&on_demand, &body, 2_000_000).is_ok(), "{body}");
    }
}
