//! Conversion of legacy parameters to expressions, and their errors.

use stator_model::api::{Names, Values};

use super::*;

/// An expression with names and values in the place of placeholders.
fn resolved(text: Option<&str>, names: &Names, values: &Values) -> String {
    let mut text = text.expect("an expression").to_owned();
    for (placeholder, name) in names {
        text = text.replace(placeholder, name);
    }
    for (placeholder, value) in values {
        let item = Item::from([(String::new(), value.clone())]);
        let json = serde_json::to_value(TypedItem(&item)).expect("JSON");
        text = text.replace(placeholder, &json[""].to_string());
    }
    text
}

macro_rules! resolve {
    ($request:ident, $expression:expr) => {
        resolved(
            $expression,
            &$request.expression_attribute_names,
            &$request.expression_attribute_values,
        )
    };
}

#[test]
fn each_parameter_becomes_an_expression() {
    let read = |operation, body: Value| read(operation, &body.to_string()).expect("a request");
    let update = read(
        "UpdateItem",
        json!({
            "TableName": "abc",
            "Key": {"id": {"S": "x"}},
            "AttributeUpdates": {"plays": {"Action": "ADD", "Value": {"N": "1"}}, "cover": {"Action": "DELETE"}},
            "Expected": {
                "plays": {"ComparisonOperator": "LT", "AttributeValueList": [{"N": "9"}]},
                "sold": {"Exists": false},
            },
            "ConditionalOperator": "OR",
        }),
    );
    let Request::UpdateItem(update) = update else { panic!("{update:?}") };
    let changes = resolve!(update, update.update_expression.as_deref());
    assert_eq!(changes, r#"REMOVE cover ADD plays {"N":"1"}"#);
    let condition = resolve!(update, update.condition_expression.as_deref());
    assert_eq!(condition, r#"plays<{"N":"9"} OR attribute_not_exists(sold)"#);

    let query = read(
        "Query",
        json!({
            "TableName": "abc",
            "KeyConditions": {"id": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "x"}]}},
            "QueryFilter": {"plays": {"ComparisonOperator": "NOT_NULL"}},
            "AttributesToGet": ["plays"],
        }),
    );
    let Request::Query(query) = query else { panic!("{query:?}") };
    assert_eq!(resolve!(query, Some(query.key_condition_expression.as_str())), r#"id={"S":"x"}"#);
    let filter = resolve!(query, query.filter_expression.as_deref());
    assert_eq!(filter, "attribute_exists(plays)");
    assert_eq!(resolve!(query, query.projection_expression.as_deref()), "plays");

    let get = json!({"Keys": [{"id": {"S": "x"}}], "AttributesToGet": ["a.b"]});
    let batch = read("BatchGetItem", json!({"RequestItems": {"abc": get}}));
    let Request::BatchGetItem(batch) = batch else { panic!("{batch:?}") };
    let names = &batch.request_items["abc"].expression_attribute_names;
    assert_eq!(names.values().collect::<Vec<_>>(), ["a.b"]);
}

#[test]
fn invalid_legacy_parameters_get_dynamodbs_errors() {
    let mixed = |legacy: &str, expressions: &str| {
        format!(
            "Can not use both expression and non-expression parameters in the same request: \
             Non-expression parameters: {{{legacy}}} Expression parameters: {{{expressions}}}"
        )
    };
    let invalid = |problem: &str| format!("One or more parameter values were invalid: {problem}");
    let counted = |text: String| format!("1 validation error detected: {text}");
    let equal = r#"{"ComparisonOperator":"EQ","AttributeValueList":[{"S":"x"}]}"#;
    for (operation, parameters, text) in [
        // Mixing legacy parameters with expressions is reported before invalid values.
        (
            "UpdateItem",
            r#""Key":{"a":{}},"Expected":{"a":{"Value":{}}},"AttributeUpdates":{},"ConditionExpression":"","UpdateExpression":"""#
                .to_owned(),
            counted(mixed("AttributeUpdates, Expected", "UpdateExpression, ConditionExpression")),
        ),
        (
            "Query",
            r#""QueryFilter":{},"KeyConditions":{},"AttributesToGet":["a"],"KeyConditionExpression":"a = :a""#.to_owned(),
            mixed("AttributesToGet, QueryFilter, KeyConditions", "KeyConditionExpression"),
        ),
        (
            "Scan",
            r#""ScanFilter":{},"FilterExpression":"a = :a""#.to_owned(),
            mixed("ScanFilter", "FilterExpression"),
        ),
        (
            "Query",
            format!(r#""KeyConditions":{{"a":{equal}}},"ConditionalOperator":"OR""#),
            "ConditionalOperator cannot be used without Filter or Expected".to_owned(),
        ),
        (
            "PutItem",
            r#""Item":{"a":{}},"Expected":{"a":{"Value":{"S":"x","N":"1"}}}"#.to_owned(),
            "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes".to_owned(),
        ),
        (
            "PutItem",
            r#""Item":{},"Expected":{"a":{"Exists":true}}"#.to_owned(),
            counted(invalid("Value must be provided when Exists is true for Attribute: a")),
        ),
        (
            "DeleteItem",
            r#""Key":{},"Expected":{"a":{"ComparisonOperator":"EQ","AttributeValueList":[]}}"#.to_owned(),
            counted(invalid("Invalid number of argument(s) for the EQ ComparisonOperator")),
        ),
        (
            "GetItem",
            r#""Key":{},"AttributesToGet":["a","a"]"#.to_owned(),
            invalid("Duplicate value in attribute name: a"),
        ),
        (
            "Scan",
            r#""ScanFilter":{"a":null}"#.to_owned(),
            "A condition must have a ComparisonOperator".to_owned(),
        ),
    ] {
        let body = format!(r#"{{"TableName":"abc",{parameters}}}"#);
        assert_eq!(refusal(operation, &body).1, Some(text), "{operation} {body}");
    }
}
