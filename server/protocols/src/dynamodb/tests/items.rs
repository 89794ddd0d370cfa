//! Errors of item requests, and which one wins if there are several. The expected texts are
//! DynamoDB's.

use super::order::{NOT_FOUND, check};

#[test]
fn an_invalid_item_comes_before_the_other_parameters() {
    let number =
        "1 validation error detected: The parameter cannot be converted to a numeric value: bob";
    let mixed = r#""ConditionExpression":"a = :v","Expected":{}"#;
    check(&[
        ("PutItem", &format!(r#"$TABLE,"Item":{{"a":{{"N":"bob"}}}},{mixed}"#), number),
        ("UpdateItem", &format!(r#"$TABLE,"Key":{{"a":{{"N":"bob"}}}},{mixed}"#), number),
        ("DeleteItem", &format!(r#"$TABLE,"Key":{{"a":{{"N":"bob"}}}},{mixed}"#), number),
    ]);
}

#[test]
fn a_batch_of_reads_is_checked_as_a_whole() {
    let mixed = "Can not use both expression and non-expression parameters in the same request: Non-expression parameters: \
                 {AttributesToGet} Expression parameters: {ProjectionExpression}";
    let keys = r#""Keys":[{"pk":{"N":"1"}},{"pk":{"N":"2"}}]"#;
    let equal = r#""Keys":[{"pk":{"N":"1"}},{"pk":{"N":"1.0"}}]"#;
    check(&[
        (
            "BatchGetItem",
            &format!(
                r#""RequestItems":{{"abc":{{{keys},"ProjectionExpression":"a"}},"abd":{{{keys},"AttributesToGet":["a"]}}}}"#
            ),
            mixed,
        ),
        ("BatchGetItem", &format!(r#""RequestItems":{{"abc":{{{keys}}}}}"#), NOT_FOUND),
        (
            "BatchGetItem",
            &format!(r#""RequestItems":{{"abc":{{{equal}}}}}"#),
            "Provided list of item keys contains duplicates",
        ),
    ]);
}

#[test]
fn batch_size_errors_name_the_table() {
    let at = |place: &str, bound: &str| {
        format!("Value at '{place}' failed to satisfy constraint: Member must have length {bound}")
    };
    let one = |text: String| format!("1 validation error detected: {text}");
    let writes = vec![r#"{"DeleteRequest":{"Key":{}}}"#; 26].join(",");
    let keys = vec!["{}"; 101].join(",");
    check(&[
        (
            "BatchGetItem",
            r#""RequestItems":{}"#,
            &one(at("RequestItems", "greater than or equal to 1")),
        ),
        (
            "BatchGetItem",
            &format!(r#""RequestItems":{{"abc":{{"Keys":[{keys}]}}}}"#),
            &one(at("RequestItems.abc.member.Keys", "less than or equal to 100")),
        ),
        (
            "BatchWriteItem",
            r#""RequestItems":{}"#,
            "The requestItems parameter is required for BatchWriteItem",
        ),
        (
            "BatchWriteItem",
            &format!(r#""RequestItems":{{"abc":[{writes}],"abd":[]}}"#),
            &format!(
                "2 validation errors detected: {}; {}",
                at("RequestItems.abc.member", "less than or equal to 25"),
                at("RequestItems.abd.member", "greater than or equal to 1")
            ),
        ),
    ]);
}

#[test]
fn the_error_for_an_empty_number_depends_on_the_operation() {
    let text = "The parameter cannot be converted to a numeric value";
    check(&[
        (
            "PutItem",
            r#"$TABLE,"Item":{"a":{"N":""}}"#,
            &format!("1 validation error detected: {text}: "),
        ),
        (
            "BatchWriteItem",
            r#""RequestItems":{"abc":[{"PutRequest":{"Item":{"a":{"N":""}}}}]}"#,
            text,
        ),
    ]);
}

#[test]
fn the_error_for_an_empty_table_name_capitalizes_the_member() {
    let text = "1 validation error detected: Value at 'TableName' failed to satisfy constraint: Member must have length greater \
                than or equal to 1";
    check(&[
        ("GetItem", r#""TableName":"","Key":{}"#, text),
        ("PutItem", r#""TableName":"","Item":{}"#, text),
        (
            "PutItem",
            r#""TableName":"a","Item":{}"#,
            "1 validation error detected: Value 'a' at 'tableName' failed to satisfy constraint: Member must have length greater \
             than or equal to 3",
        ),
    ]);
}

#[test]
fn several_unknown_choices_are_listed() {
    check(&[(
        "PutItem",
        r#"$TABLE,"Item":{},"ReturnItemCollectionMetrics":"X","ReturnValues":"X","ReturnConsumedCapacity":"X""#,
        "3 validation errors detected: Value 'X' at 'returnConsumedCapacity' failed to satisfy constraint: Member must satisfy enum \
         value set: [INDEXES, TOTAL, NONE]; Failed to satisfy constraint: Member must satisfy enum value set: [ALL_OLD, UPDATED_OLD, \
         ALL_NEW, UPDATE_NEW, NONE]; Value 'X' at 'returnItemCollectionMetrics' failed to satisfy constraint: Member must satisfy \
         enum value set: [SIZE, NONE]",
    )]);
}
