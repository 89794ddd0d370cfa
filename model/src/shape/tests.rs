//! Tests that constraint violations are reported with DynamoDB's wording and in its order.

use std::borrow::Cow;

use super::{Document, check};

const LENGTH: &str = "failed to satisfy constraint: Member must have length";

fn refused(operation: &str, request: &[super::Field<'_>], text: &str) {
    assert_eq!(check(operation, request).unwrap_err().message(), text);
}

#[test]
fn violations_of_all_members_are_reported_together() {
    // The expected message was recorded from DynamoDB.
    let request = [
        Document::text("TableName", ""),
        Document::text("ReturnConsumedCapacity", "BOGUS"),
        Document::text("ReturnValues", "BOGUS2"),
    ];
    refused(
        "UpdateItem",
        &request,
        &format!(
            "4 validation errors detected: Value 'BOGUS' at 'returnConsumedCapacity' failed to satisfy constraint: \
             Member must satisfy enum value set: [INDEXES, TOTAL, NONE]; Value '' at 'tableName' {LENGTH} greater than \
             or equal to 1; Value 'BOGUS2' at 'returnValues' failed to satisfy constraint: Member must satisfy enum \
             value set: [ALL_NEW, UPDATED_OLD, ALL_OLD, NONE, UPDATED_NEW]; Value null at 'key' failed to satisfy \
             constraint: Member must not be null"
        ),
    );
}

#[test]
fn members_of_lists_and_maps_are_named_by_their_path() {
    let index = |name| {
        Document::Map(vec![
            Document::text("IndexName", name),
            Document::present("KeySchema"),
            Document::present("Projection"),
        ])
    };
    let request = [
        Document::text("TableName", "abc"),
        Document::present("AttributeDefinitions"),
        Document::present("KeySchema"),
        (Cow::Borrowed("LocalSecondaryIndexes"), Document::List(vec![index("cd")])),
        (Cow::Borrowed("GlobalSecondaryIndexes"), Document::List(vec![index("abc"), index("ab")])),
    ];
    refused(
        "CreateTable",
        &request,
        &format!(
            "2 validation errors detected: Value 'ab' at 'globalSecondaryIndexes.2.member.indexName' {LENGTH} greater \
             than or equal to 3; Value 'cd' at 'localSecondaryIndexes.1.member.indexName' {LENGTH} greater than or \
             equal to 3"
        ),
    );
    let tables = vec![(Cow::Borrowed("abc"), Document::Map(Vec::new()))];
    refused(
        "BatchGetItem",
        &[(Cow::Borrowed("RequestItems"), Document::Map(tables))],
        "1 validation error detected: Value null at 'requestItems.abc.member.keys' failed to satisfy constraint: \
         Member must not be null",
    );
}

#[test]
fn streams_do_not_repeat_values() {
    refused(
        "GetShardIterator",
        &[Document::present("StreamArn"), Document::text("SequenceNumber", "1")],
        &format!(
            "3 validation errors detected: Value at 'sequenceNumber' {LENGTH} greater than or equal to 21; Value at \
             'shardIteratorType' failed to satisfy constraint: Member must not be null; Value at 'shardId' failed to \
             satisfy constraint: Member must not be null"
        ),
    );
}

#[test]
fn long_values_are_cut() {
    let name = "é".repeat(100_000);
    let error = check("DescribeTable", &[Document::text("TableName", &name)]).unwrap_err();
    assert!(error.message().starts_with("2 validation errors detected: Value 'éé"));
    assert!(error.message().len() < 3000);
}

#[test]
fn long_names_are_cut() {
    let name = "a".repeat(1 << 20);
    let write = || Document::Map(vec![(Cow::Borrowed("PutRequest"), Document::Map(Vec::new()))]);
    let writes = Document::List((0..10).map(|_| write()).collect());
    let tables = Document::Map(vec![(Cow::Borrowed(name.as_str()), writes)]);
    let request = [(Cow::Borrowed("RequestItems"), tables)];
    let error = check("BatchWriteItem", &request).unwrap_err();
    assert!(error.message().starts_with("10 validation errors detected: "));
    assert!(error.message().len() < 20_000, "{} bytes", error.message().len());
}

#[test]
fn names_of_tables_are_measured_in_utf16_and_those_of_indexes_in_characters() {
    let names_length = |table: &str, index: &str| {
        let request = [Document::text("TableName", table), Document::text("IndexName", index)];
        let error = check("Scan", &request).unwrap_err();
        assert!(error.message().contains("pattern"), "{error}");
        error.message().contains(LENGTH)
    };
    let names = [1, 2, 127, 128].map(|count| "😀".repeat(count));
    assert_eq!(names.each_ref().map(|it| names_length(it, "abc")), [true, false, false, true]);
    assert_eq!(names.each_ref().map(|it| names_length("abc", it)), [true, true, false, false]);
    for (operation, member) in [
        ("ListTables", "ExclusiveStartTableName"),
        ("RestoreTableFromBackup", "TargetTableName"),
        ("RestoreTableToPointInTime", "SourceTableName"),
    ] {
        let found = names.each_ref().map(|name| {
            let error = check(operation, &[Document::text(member, name.as_str())]).unwrap_err();
            error.message().contains(LENGTH)
        });
        assert_eq!(found, [true, false, false, true], "{member}");
    }
}
