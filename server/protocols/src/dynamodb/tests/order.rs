//! Which fault of a request is reported first, before its table is looked up. The answers were
//! recorded from DynamoDB.

use stator_model::{Error, ErrorKind};

use super::super::{Call, Work, error};

/// Abbreviations that are expanded in the requests below.
const PARTS: [(&str, &str); 8] = [
    ("$TABLE", r#""TableName":"abc""#),
    (
        "$KEYS",
        r#""KeyConditions":{"pk":{"AttributeValueList":[{"S":"a"}],"ComparisonOperator":"EQ"}}"#,
    ),
    ("$ONE", r#"{"a":$EQ}"#),
    ("$TWO", r#"{"a":$EQ,"b":$EQ}"#),
    ("$EQ", r#"{"AttributeValueList":[{"S":"x"}],"ComparisonOperator":"EQ"}"#),
    ("$EXPECTED", r#""Expected":{"a":{"Value":{"S":"x"}},"b":{"Value":{"S":"y"}}}"#),
    ("$V", r#""ExpressionAttributeValues":{":v":{"S":"x"}}"#),
    ("$W", r#""ExpressionAttributeValues":{":v":{"S":"x"},":w":{"S":"y"}}"#),
];

/// Returns the error message that a request gets if its table does not exist.
fn answer(operation: &str, members: &str) -> String {
    let body =
        PARTS.iter().fold(format!("{{{members}}}"), |body, (part, text)| body.replace(part, text));
    let target = format!("DynamoDB_20120810.{operation}");
    let call = match Call::read(Some(&target), body.as_bytes()) {
        Ok(call) => call,
        Err(refusal) => {
            let body: serde_json::Value = serde_json::from_slice(&refusal.body()).expect("JSON");
            return body["message"].as_str().unwrap_or_else(|| panic!("{body}")).to_owned();
        }
    };
    let Work::Request(request) = &call.work else { panic!("{call:?}") };
    let unknown = Error::new(ErrorKind::ResourceNotFound, "Requested resource not found");
    let error = request.validate().err().unwrap_or_else(|| request.first_error(unknown));
    let error = call.legacy.reword(error);
    error::worded(operation, error).message().to_owned()
}

#[track_caller]
pub(super) fn check(cases: &[(&str, &str, &str)]) {
    let wrong = cases.iter().filter_map(|(operation, members, expected)| {
        let answer = answer(operation, members);
        (answer != *expected).then(|| format!("{operation} {members}\n  {expected}\n  {answer}"))
    });
    let wrong: Vec<_> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

pub(super) const NOT_FOUND: &str = "Requested resource not found";
const XOR: &str = "Value 'XOR' at 'conditionalOperator' failed to satisfy constraint: Member must satisfy enum value set: [AND, OR]";
const COUNTED_XOR: &str = "1 validation error detected: Value 'XOR' at 'conditionalOperator' failed to satisfy constraint: \
                           Member must satisfy enum value set: [AND, OR]";
const SELECT: &str = "1 validation error detected: Value 'BOGUS' at 'select' failed to satisfy constraint: Member must satisfy enum \
                      value set: [SPECIFIC_ATTRIBUTES, COUNT, ALL_ATTRIBUTES, ALL_PROJECTED_ATTRIBUTES]";
const CAPACITY: &str = "1 validation error detected: Value 'BAD' at 'returnConsumedCapacity' failed to satisfy constraint: \
                        Member must satisfy enum value set: [INDEXES, TOTAL, NONE]";
const LIMIT: &str = "1 validation error detected: Value at 'Limit' failed to satisfy constraint: \
                     Member must have value greater than or equal to 1";
const RETURN_VALUES: &str = "1 validation error detected: Failed to satisfy constraint: Member must satisfy enum value set: \
                             [ALL_OLD, UPDATED_OLD, ALL_NEW, UPDATE_NEW, NONE]";
const NO_CONDITIONS: &str = "ConditionalOperator cannot be used without Filter or Expected";
const ONE_CONDITION: &str =
    "ConditionalOperator can only be used when Filter or Expected has two or more elements";
const USELESS_NAMES: &str = "ExpressionAttributeNames can only be specified when using expressions";
const USELESS_VALUES: &str =
    "ExpressionAttributeValues can only be specified when using expressions";
const UNUSED_NAME: &str =
    "Value provided in ExpressionAttributeNames unused in expressions: keys: {#a}";
const UNUSED_VALUE: &str =
    "Value provided in ExpressionAttributeValues unused in expressions: keys: {:w}";

#[test]
fn values_outside_an_enum() {
    let both = "2 validation errors detected: Value 'BAD' at 'returnConsumedCapacity' failed to satisfy constraint: Member must \
                satisfy enum value set: [INDEXES, TOTAL, NONE]; Failed to satisfy constraint: Member must satisfy enum value set: \
                [ALL_OLD, UPDATED_OLD, ALL_NEW, UPDATE_NEW, NONE]";
    check(&[
        (
            "Query",
            r#"$TABLE,$KEYS,"QueryFilter":$TWO,"ConditionalOperator":"XOR","Select":"BOGUS""#,
            XOR,
        ),
        (
            "Query",
            r#"$TABLE,$KEYS,"QueryFilter":$TWO,"ConditionalOperator":"AND","Select":"BOGUS""#,
            SELECT,
        ),
        (
            "Query",
            r#"$TABLE,$KEYS,"QueryFilter":$ONE,"ConditionalOperator":"XOR","Select":"BOGUS""#,
            ONE_CONDITION,
        ),
        ("Query", r#"$TABLE,$KEYS,"ConditionalOperator":"XOR","Select":"BOGUS""#, NO_CONDITIONS),
        (
            "Query",
            r#"$TABLE,$KEYS,"QueryFilter":$TWO,"ConditionalOperator":"XOR","ReturnConsumedCapacity":"BAD""#,
            CAPACITY,
        ),
        (
            "Query",
            r#"$TABLE,$KEYS,"QueryFilter":$TWO,"ConditionalOperator":"XOR","Limit":0,"Select":"BOGUS""#,
            LIMIT,
        ),
        ("Query", r#"$TABLE,"QueryFilter":$TWO,"ConditionalOperator":"XOR","Select":"BOGUS""#, XOR),
        ("Scan", r#"$TABLE,"ScanFilter":$TWO,"ConditionalOperator":"XOR","Select":"BOGUS""#, XOR),
        ("Scan", r#"$TABLE,"ScanFilter":$TWO,"Select":"BOGUS""#, SELECT),
        ("Scan", r#"$TABLE,"ConditionalOperator":"XOR""#, NO_CONDITIONS),
        (
            "Scan",
            r#"$TABLE,"ScanFilter":$TWO,"ConditionalOperator":"XOR","Segment":-1"#,
            "1 validation error detected: Value at 'Segment' failed to satisfy constraint: Member must have value greater than or \
             equal to 0",
        ),
        (
            "Scan",
            r#"$TABLE,"AttributesToGet":[],"Limit":0"#,
            "2 validation errors detected: Value at 'AttributesToGet' failed to satisfy constraint: Member must have length greater \
             than or equal to 1; Value at 'Limit' failed to satisfy constraint: Member must have value greater than or equal to 1",
        ),
        ("PutItem", r#"$TABLE,"Item":{},$EXPECTED,"ConditionalOperator":"XOR""#, COUNTED_XOR),
        (
            "PutItem",
            r#"$TABLE,"Item":{},$EXPECTED,"ConditionalOperator":"XOR","ReturnValues":"BAD""#,
            RETURN_VALUES,
        ),
        (
            "PutItem",
            r#"$TABLE,"Item":{},$EXPECTED,"ConditionalOperator":"XOR","ReturnConsumedCapacity":"BAD""#,
            CAPACITY,
        ),
        (
            "PutItem",
            r#"$TABLE,"Item":{},"ReturnValues":"BAD","ReturnConsumedCapacity":"BAD""#,
            both,
        ),
        (
            "PutItem",
            r#"$TABLE,"Item":{},"ConditionalOperator":"XOR""#,
            "1 validation error detected: ConditionalOperator cannot be used without Filter or Expected",
        ),
        ("DeleteItem", r#"$TABLE,"Key":{},$EXPECTED,"ConditionalOperator":"XOR""#, COUNTED_XOR),
        (
            "DeleteItem",
            r#"$TABLE,"Key":{},"ReturnValues":"BAD","ReturnConsumedCapacity":"BAD""#,
            both,
        ),
        ("UpdateItem", r#"$TABLE,"Key":{},$EXPECTED,"ConditionalOperator":"XOR""#, COUNTED_XOR),
        (
            "UpdateItem",
            r#"$TABLE,"Key":{},"ReturnValues":"BAD","ReturnConsumedCapacity":"BAD""#,
            RETURN_VALUES,
        ),
        (
            "UpdateItem",
            r#"$TABLE,"Key":{},"ReturnConsumedCapacity":"BAD""#,
            CAPACITY.trim_start_matches("1 validation error detected: "),
        ),
    ]);
}

#[test]
fn a_missing_member_is_reported_with_all_other_violations() {
    let null = "Value null at 'tableName' failed to satisfy constraint: Member must not be null";
    let xor = "Value 'XOR' at 'conditionalOperator' failed to satisfy constraint: Member must satisfy enum value set: [OR, AND]";
    let select = SELECT.trim_start_matches("1 validation error detected: ");
    let limit = "Value '0' at 'limit' failed to satisfy constraint: Member must have value greater than or equal to 1";
    let key = "Value null at 'key' failed to satisfy constraint: Member must not be null";
    check(&[
        (
            "Query",
            r#"$KEYS,"ConditionalOperator":"XOR","Select":"BOGUS""#,
            &format!("3 validation errors detected: {select}; {null}; {xor}"),
        ),
        (
            "Query",
            r#""ConditionalOperator":"XOR","Limit":0"#,
            &format!("3 validation errors detected: {null}; {xor}; {limit}"),
        ),
        (
            "Scan",
            r#""ConditionalOperator":"XOR","Select":"BOGUS""#,
            &format!("3 validation errors detected: {select}; {null}; {xor}"),
        ),
        (
            "PutItem",
            r#""Item":{},"ConditionalOperator":"XOR""#,
            &format!("2 validation errors detected: {xor}; {null}"),
        ),
        (
            "UpdateItem",
            r#"$TABLE,"ConditionalOperator":"XOR""#,
            &format!("2 validation errors detected: {xor}; {key}"),
        ),
        (
            "DeleteItem",
            r#"$TABLE,"ConditionalOperator":"XOR""#,
            &format!("2 validation errors detected: {xor}; {key}"),
        ),
    ]);
}

#[test]
fn legacy_parameters_beside_expressions() {
    let mixed = |legacy: &str, expressions: &str| {
        format!(
            "Can not use both expression and non-expression parameters in the same request: Non-expression parameters: {{{legacy}}} \
             Expression parameters: {{{expressions}}}"
        )
    };
    check(&[
        ("Query", r#"$TABLE,$KEYS,"FilterExpression":"a = :v",$V"#, NOT_FOUND),
        ("Query", r#"$TABLE,$KEYS,"ProjectionExpression":"a""#, NOT_FOUND),
        (
            "Query",
            r#"$TABLE,$KEYS,"KeyConditionExpression":"pk = :v",$V"#,
            &mixed("KeyConditions", "KeyConditionExpression"),
        ),
        (
            "Query",
            r#"$TABLE,$KEYS,"QueryFilter":$ONE,"KeyConditionExpression":"pk = :v",$V"#,
            &mixed("QueryFilter, KeyConditions", "KeyConditionExpression"),
        ),
        (
            "Query",
            r#"$TABLE,$KEYS,"QueryFilter":$TWO,"ConditionalOperator":"XOR","FilterExpression":"a = :v",$V"#,
            &mixed("QueryFilter, ConditionalOperator", "FilterExpression"),
        ),
        (
            "Query",
            r#"$TABLE,$KEYS,"AttributesToGet":["a"],"FilterExpression":"a = :v",$V"#,
            &mixed("AttributesToGet", "FilterExpression"),
        ),
        (
            "Scan",
            r#"$TABLE,"ScanFilter":{},"FilterExpression":"a = :v",$V,"Select":"BAD""#,
            &mixed("ScanFilter", "FilterExpression"),
        ),
        (
            "PutItem",
            r#"$TABLE,"Item":{},$EXPECTED,"ConditionalOperator":"XOR","ConditionExpression":"a = :v",$V"#,
            &format!(
                "1 validation error detected: {}",
                mixed("Expected, ConditionalOperator", "ConditionExpression")
            ),
        ),
    ]);
}

#[test]
fn placeholders_without_an_expression() {
    check(&[
        ("Query", "$TABLE,$V", USELESS_VALUES),
        ("Query", "$TABLE,$KEYS,$V", USELESS_VALUES),
        ("Query", r#"$TABLE,$KEYS,"ProjectionExpression":"a",$V"#, USELESS_VALUES),
        ("Query", r##"$TABLE,$KEYS,"ExpressionAttributeNames":{"#a":"a"}"##, USELESS_NAMES),
        ("Scan", r##"$TABLE,$V,"ExpressionAttributeNames":{"#a":"a"}"##, USELESS_NAMES),
        ("Scan", r#"$TABLE,$V,"Select":"BAD""#, USELESS_VALUES),
        (
            "Scan",
            r#"$TABLE,"ExpressionAttributeNames":{},"ConditionalOperator":"AND""#,
            USELESS_NAMES,
        ),
        ("Scan", r#"$TABLE,"ExpressionAttributeValues":{":e":{}}"#, USELESS_VALUES),
        (
            "GetItem",
            r##"$TABLE,"Key":{"a":{}},"ExpressionAttributeNames":{"#a":"a"}"##,
            USELESS_NAMES,
        ),
        (
            "BatchGetItem",
            r##""RequestItems":{"abc":{"Keys":[{"a":{}}],"ExpressionAttributeNames":{"#a":"a"}}}"##,
            USELESS_NAMES,
        ),
        (
            "PutItem",
            r#"$TABLE,"Item":{"a":{}},"ExpressionAttributeValues":{}"#,
            "1 validation error detected: ExpressionAttributeValues can only be specified when using expressions",
        ),
    ]);
}

#[test]
fn expressions() {
    let filter = "Invalid FilterExpression: ";
    let undefined = |expression: &str, value: &str| {
        format!(
            "Invalid {expression}: An expression attribute value used in expression is not defined; attribute value: {value}"
        )
    };
    let no_name = |expression: &str, name: &str| {
        format!(
            "Invalid {expression}: An expression attribute name used in the document path is not defined; attribute name: {name}"
        )
    };
    let specific = r#""Select":"SPECIFIC_ATTRIBUTES""#;
    check(&[
        (
            "Query",
            r##"$TABLE,$KEYS,"ProjectionExpression":"a","ExpressionAttributeNames":{"#a":"a"}"##,
            UNUSED_NAME,
        ),
        ("Query", r#"$TABLE,$KEYS,"FilterExpression":"a = :v",$W"#, UNUSED_VALUE),
        ("Query", r#"$TABLE,"KeyConditionExpression":"pk = :v",$W"#, UNUSED_VALUE),
        (
            "Query",
            r#"$TABLE,"KeyConditionExpression":"pk = :m1","FilterExpression":"a = :m2",$V"#,
            &undefined("FilterExpression", ":m2"),
        ),
        (
            "Query",
            r#"$TABLE,"KeyConditionExpression":"pk = :m","FilterExpression":"a = :v",$V"#,
            &undefined("KeyConditionExpression", ":m"),
        ),
        (
            "Query",
            r##"$TABLE,"KeyConditionExpression":"#p = :v",$V,"ExpressionAttributeNames":{"#q":"pk"}"##,
            &no_name("KeyConditionExpression", "#p"),
        ),
        (
            "Query",
            r#"$TABLE,"KeyConditionExpression":"pk = = :v",$W"#,
            "Invalid KeyConditionExpression: Syntax error; token: \"=\", near: \"= = :v\"",
        ),
        (
            "Query",
            r#"$TABLE,"KeyConditionExpression":"a = :v OR b = :w",$W"#,
            "Invalid operator used in KeyConditionExpression: OR",
        ),
        (
            "Scan",
            r##"$TABLE,"ProjectionExpression":"#a[","ExpressionAttributeNames":{"#a":"a"}"##,
            "Invalid ProjectionExpression: Syntax error; token: \"<EOF>\", near: \"[\"",
        ),
        (
            "Scan",
            r#"$TABLE,"FilterExpression":"b = :a OR a = :v""#,
            &undefined("FilterExpression", ":a"),
        ),
        (
            "Scan",
            r##"$TABLE,"ProjectionExpression":"#a, #a","ExpressionAttributeNames":{"#a":"a","#b":"b"}"##,
            "Invalid ProjectionExpression: Two document paths overlap with each other; must remove or rewrite one of these paths; \
             path one: [a], path two: [a]",
        ),
        (
            "Scan",
            r##"$TABLE,"FilterExpression":"a = :m","ProjectionExpression":"#b""##,
            &undefined("FilterExpression", ":m"),
        ),
        ("Scan", r#"$TABLE,"FilterExpression":"a = :v",$W,"Segment":0"#, UNUSED_VALUE),
        (
            "Scan",
            &format!(r#"$TABLE,"FilterExpression":"a = :z",{specific}"#),
            &undefined("FilterExpression", ":z"),
        ),
        (
            "Scan",
            r#"$TABLE,"FilterExpression":"begins_with(a, :n)","ExpressionAttributeValues":{":n":{"N":"1"}},"Segment":0"#,
            &format!(
                "{filter}Incorrect operand type for operator or function; operator or function: begins_with, operand type: N"
            ),
        ),
        (
            "Scan",
            &format!("$TABLE,{specific}"),
            "1 validation error detected: Must specify the AttributesToGet or ProjectionExpression when choosing to get \
             SPECIFIC_ATTRIBUTES",
        ),
        (
            "GetItem",
            r##"$TABLE,"Key":{},"ProjectionExpression":"a","ExpressionAttributeNames":{"#a":"a"}"##,
            UNUSED_NAME,
        ),
        (
            "BatchGetItem",
            r##""RequestItems":{"abc":{"Keys":[{"pk":{"S":"a"}}],"ProjectionExpression":"#b"}}"##,
            &no_name("ProjectionExpression", "#b"),
        ),
    ]);
}

#[test]
fn invalid_values() {
    let number = "The parameter cannot be converted to a numeric value: bob";
    let empty =
        "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes";
    let two = "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes";
    let start = |problem: &str| format!("The provided starting key is invalid: {problem}");
    let value = |problem: &str| {
        format!("ExpressionAttributeValues contains invalid value: {problem} for key :e")
    };
    let invalid = |problem: &str| format!("One or more parameter values were invalid: {problem}");
    let nested = |leaf: &str| format!("{}{leaf}{}", r#"{"L":["#.repeat(32), "]}".repeat(32));
    let nesting = "Nesting Levels have exceeded supported limits: Attributes in the item have nested levels beyond supported limit";
    let filter = |value: &str| {
        format!(
            r#"$TABLE,"FilterExpression":"a = :e","ExpressionAttributeValues":{{":e":{value}}}"#
        )
    };
    let from =
        |key: &str, more: &str| format!(r#"$TABLE,"ExclusiveStartKey":{{"pk":{key}}}{more}"#);
    let bob = r#"{"N":"bob"}"#;
    check(&[
        ("Scan", &filter("{}"), &value(empty)),
        ("Scan", &filter(r#"{"X":"1"}"#), &value(empty)),
        ("Scan", &filter(r#"{"S":"x","N":"1"}"#), &value(two)),
        ("Scan", &filter(r#"{"NS":[]}"#), &invalid("An number set  may not be empty")),
        ("Scan", &filter(bob), number),
        ("Scan", &filter(&nested(bob)), number),
        ("Scan", &(filter(&nested(r#"{"S":"x"}"#)) + r#","Select":"BAD""#), nesting),
        (
            "Scan",
            r#"$TABLE,"ScanFilter":{},"ExpressionAttributeValues":{":n":{"N":"bob"}}"#,
            number,
        ),
        ("Scan", &from("{}", ""), &start(empty)),
        ("Scan", &from(r#"{"S":"x","N":"1"}"#, ""), &start(two)),
        ("Scan", &from("{}", r#","FilterExpression":"a = :z""#), &start(empty)),
        ("Scan", &from("{}", ",$V"), USELESS_VALUES),
        ("Scan", &from(bob, ""), number),
        ("Scan", &from(bob, r#","Limit":0"#), LIMIT),
        ("Scan", &from(bob, r#","FilterExpression":"a = :v",$W"#), UNUSED_VALUE),
        (
            "Scan",
            &from(bob, r#","Segment":0"#),
            "The TotalSegments parameter is required but was not present in the request when Segment parameter is present",
        ),
        (
            "Scan",
            &from(r#"{"N":""}"#, ""),
            "The parameter cannot be converted to a numeric value: ",
        ),
        (
            "Scan",
            &from(r#"{"NS":["1","1.0"]}"#, ""),
            &invalid("Input collection contains duplicates."),
        ),
        (
            "Scan",
            &from(r#"{"SS":["a\"b","a\"b"]}"#, ""),
            &invalid(r#"Input collection ["a\"b", "a\"b"] contains duplicates."#),
        ),
        (
            "DeleteItem",
            r#"$TABLE,"Key":{"pk":{"BS":["eg==","AQ==","AQ=="]}}"#,
            &format!(
                "1 validation error detected: {}",
                invalid(
                    r#"Input collection ["AQ==","eg==","AQ=="]of type BS contains duplicates."#
                )
            ),
        ),
        (
            "PutItem",
            r#"$TABLE,"Item":{"a":{"S":"a","N":"bob"}}"#,
            &format!("1 validation error detected: {number}"),
        ),
        ("PutItem", r#"$TABLE,"Item":{"a":{}},"ReturnValues":"ALL_NEW""#, empty),
        (
            "PutItem",
            r#"$TABLE,"Item":{},"ReturnValues":"ALL_NEW""#,
            "1 validation error detected: ReturnValues can only be ALL_OLD or NONE",
        ),
    ]);
}

#[test]
fn items_that_are_too_large() {
    let item = format!(r#"{{"a":{{"S":"{}"}}}}"#, "x".repeat(400 * 1024));
    let text = "Item size has exceeded the maximum allowed size";
    check(&[
        ("PutItem", &format!(r#"$TABLE,"Item":{item},"ConditionExpression":"a,b""#), text),
        (
            "BatchWriteItem",
            &format!(r#""RequestItems":{{"abc":[{{"PutRequest":{{"Item":{item}}}}}]}}"#),
            text,
        ),
    ]);
}
