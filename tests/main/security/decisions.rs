//! Each of DynamoDB's condition keys, in an `Allow` and in a `Deny`, with each request of
//! `decisions.txt` (S1).

use serde_json::{Value, json};
use stator::Select;

use super::{Secure, exception};

/// The value of the hidden attribute.
const HIDDEN: &str = "top-secret";

/// The words in the rows. A text can use the words that follow it.
const WORDS: [(&str, &str); 16] = [
    ("$NEAR", r#""SearchVector": [{"N": "1"}], "TopK": 1"#),
    ("$TABLE", r#""TableName": "staff""#),
    ("$KEY", r#""Key": $OWN"#),
    ("$OWN", r#"{"id": {"S": "a"}, "sk": {"S": "a"}}"#),
    ("$SPARE", r#"{"id": {"S": "ab"}, "sk": {"S": "a"}}"#),
    ("$OTHER", r#"{"id": {"S": "b"}, "sk": {"S": "a"}}"#),
    ("$PAID", r#"{"id": {"S": "ac"}, "sk": {"S": "a"}, "wage": {"S": "a"}}"#),
    ("$NICK", r#""ProjectionExpression": "nick""#),
    ("$PROBE", r#""ConditionExpression": "attribute_not_exists(wage)""#),
    ("$FAIL", r#""ConditionExpression": "attribute_not_exists(id)""#),
    ("$OLD", r#""ReturnValuesOnConditionCheckFailure": "ALL_OLD""#),
    ("$BY_ID", r#""KeyConditionExpression": "id = :v", $V"#),
    ("$BY_TEAM", r#""KeyConditionExpression": "team = :v", $V"#),
    ("$V", r#""ExpressionAttributeValues": {":v": {"S": "a"}}"#),
    ("$IS_A", r#"{"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "a"}]}"#),
    ("$WHERE", "WHERE id = 'a' AND sk = 'a'"),
];

/// A letter, its condition key, and the operators and values of an `Allow` and its opposite `Deny`.
const CONDITIONS: [(char, &str, &str, &str); 8] = [
    ('K', "LeadingKeys", "ForAllValues:StringLike a*", "ForAnyValue:StringNotLike a*"),
    (
        '2',
        "SecondPartitionKeyValues",
        "ForAllValues:StringEquals a",
        "ForAnyValue:StringNotEquals a",
    ),
    (
        'A',
        "Attributes",
        "ForAllValues:StringEquals id sk nick team face",
        "ForAnyValue:StringEquals wage voice",
    ),
    ('S', "Select", "StringEqualsIfExists SPECIFIC_ATTRIBUTES COUNT", "StringLike ALL_*"),
    ('R', "ReturnValues", "StringLikeIfExists NONE UPDATED_*", "StringEquals ALL_OLD ALL_NEW"),
    ('C', "ReturnConsumedCapacity", "StringEqualsIfExists NONE", "StringEquals TOTAL INDEXES"),
    (
        'E',
        "EnclosingOperation",
        "Null true",
        "ForAnyValue:StringEquals TransactGetItems TransactWriteItems ExecuteTransaction \
         BatchExecuteStatement",
    ),
    ('F', "FullTableScan", "BoolIfExists false", "Bool true"),
];

fn staff() -> Value {
    let key = |name: &str, kind: &str| json!({"AttributeName": name, "KeyType": kind});
    let index = |name: &str, keys: &[Value], projected: &[&str]| {
        let projection = match projected {
            [] => json!({"ProjectionType": "KEYS_ONLY"}),
            ["*"] => json!({"ProjectionType": "ALL"}),
            names => json!({"ProjectionType": "INCLUDE", "NonKeyAttributes": names}),
        };
        json!({"IndexName": name, "KeySchema": keys, "Projection": projection})
    };
    let mut vector_indexes =
        [("face", "face"), ("voice", "voice"), ("paid", "face")].map(|(name, vector)| {
            json!({
                "IndexName": name, "VectorAttribute": {"AttributeName": vector}, "Dimensions": 1,
                "DistanceFunction": "COSINE", "Projection": {"ProjectionType": "ALL"},
            })
        });
    vector_indexes[2]["SearchSchema"] =
        json!([{"AttributeName": "wage", "SearchSchemaElementType": "INLINE_FILTER"}]);
    let definitions = ["id", "sk", "nick", "team", "wage"]
        .map(|name| json!({"AttributeName": name, "AttributeType": "S"}));
    json!({
        "TableName": "staff",
        "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": definitions,
        "KeySchema": [key("id", "HASH"), key("sk", "RANGE")],
        "VectorIndexes": vector_indexes,
        "LocalSecondaryIndexes": [
            index("by_team", &[key("id", "HASH"), key("team", "RANGE")], &[]),
            index("by_wage", &[key("id", "HASH"), key("wage", "RANGE")], &["nick"]),
        ],
        "GlobalSecondaryIndexes": [
            index("narrow", &[key("team", "HASH")], &["nick"]),
            index("with_wage", &[key("team", "HASH")], &["nick", "wage"]),
            index("pairs", &[key("team", "HASH"), key("nick", "HASH")], &["*"]),
        ],
    })
}

/// The letters, the operation and the body of each row.
fn rows() -> Vec<(&'static str, &'static str, Value)> {
    let row = |line: &'static str| {
        let (letters, request) = line.split_once(' ').expect(line);
        let request = request.trim_start();
        let (operation, parameters) = request.split_once(' ').unwrap_or((request, ""));
        let text = WORDS.iter().fold(parameters.to_owned(), |text, it| text.replace(it.0, it.1));
        let mut body: Value = serde_json::from_str(&format!("{{{text}}}")).expect(line);
        body["TableName"] = "staff".into();
        (letters, operation, body)
    };
    let lines = include_str!("decisions.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(row).collect()
}

fn statement(effect: &str, key: &str, test: &str) -> Value {
    let (operator, values) = test.split_once(' ').expect(test);
    let (key, values) = (format!("dynamodb:{key}"), Vec::from_iter(values.split(' ')));
    let condition = json!({operator: {key: values}});
    json!({"Effect": effect, "Action": "dynamodb:*", "Resource": "*", "Condition": condition})
}

#[tokio::test(flavor = "multi_thread")]
async fn each_condition_key_decides_as_the_table_says() {
    let cluster = Secure::start(1, &[]);
    let owner = cluster.key("owner --role admin");
    let created = cluster.call(&owner, "CreateTable", &staff()).await;
    assert_eq!(exception(&created), "", "{created}");
    let a = json!({"S": "a"});
    let item = json!({"id": a, "sk": a, "nick": a, "team": a, "wage": {"S": HIDDEN}});
    let put = json!({"TableName": "staff", "Item": item});
    let scans = ["narrow", "with_wage", "pairs"]
        .map(|index| ("Scan", json!({"TableName": "staff", "IndexName": index})));
    for (operation, body) in [("PutItem", put)].into_iter().chain(scans) {
        let works = async || exception(&cluster.call(&owner, operation, &body).await).is_empty();
        super::until("the table and its indexes", works).await;
    }

    let all = json!({"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"});
    let (rows, mut wrong) = (rows(), Vec::new());
    for (letter, name, allow, deny) in CONDITIONS {
        let (allow, deny) = (statement("Allow", name, allow), statement("Deny", name, deny));
        for (effect, statements) in [("Allow", allow), ("Deny", json!([all, deny]))] {
            let key = cluster.key_with(&format!("{effect}{name}"), &statements);
            let mut has_seen_hidden = false;
            for (letters, operation, body) in &rows {
                let answer = cluster.call(&key, operation, body).await;
                has_seen_hidden |= answer.to_string().contains(HIDDEN);
                let is_denied = match exception(&answer).trim_end_matches("Exception") {
                    "AccessDenied" => Some(true),
                    "" | "ConditionalCheckFailed" | "TransactionCanceled" | "DuplicateItem" => {
                        Some(false)
                    }
                    _ => None,
                };
                let is_unallowed = effect == "Allow" && letters.to_uppercase().contains(letter);
                if is_denied != Some(letters.contains(letter) || is_unallowed) {
                    wrong.push(format!("{effect} on {name}: {operation} {body}: {answer}"));
                }
            }
            if has_seen_hidden == (letter == 'A') {
                wrong.push(format!("{effect} on {name}: has seen the wage: {has_seen_hidden}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_permitted_key_of_a_select_does_not_admit_the_others() {
    let cluster = Secure::start(1, &[]);
    cluster.table("staff", "");
    let all = json!({"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"});
    let allow = |test: &str| statement("Allow", "LeadingKeys", test);
    let deny = |test: &str| json!([all, statement("Deny", "LeadingKeys", test)]);
    for (name, statements) in [
        ("allow", allow("ForAnyValue:StringEquals 1")),
        ("deny", deny("ForAllValues:StringEquals b")),
        ("allow-number", allow("ForAnyValue:NumericEquals 1")),
        ("deny-number", deny("ForAllValues:NumericNotEquals 1")),
    ] {
        let key = cluster.key_with(name, &statements);
        for (ids, error) in [("'1'", ""), ("'1', 'b'", "AccessDeniedException")] {
            let body = json!({"Statement": format!("SELECT * FROM staff WHERE id IN [{ids}]")});
            let answer = cluster.call(&key, "ExecuteStatement", &body).await;
            assert_eq!(exception(&answer), error, "{name} {ids}: {answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_key_that_can_scan_the_vectors_in_the_table_can_scan_their_index() {
    let cluster = Secure::start(1, &[]);
    cluster.table(
        "staff",
        "--vector-index near=voice:1/KEYS_ONLY --global-index teams=team:S/KEYS_ONLY",
    );
    let indexes = "arn:aws:dynamodb:*:*:table/staff/index/*";
    let allow = |test: &str| statement("Allow", "Attributes", test);
    for (name, statements, is_denied) in [
        (
            "indexes",
            json!({"Effect": "Allow", "Action": "dynamodb:Scan", "Resource": indexes}),
            true,
        ),
        ("hidden", allow("ForAllValues:StringEquals id team"), true),
        ("listed", allow("ForAllValues:StringEquals id team voice"), false),
    ] {
        let client = cluster.client(&cluster.key_with(name, &statements));
        let scan = client.scan().table_name("staff").select(Select::AllProjectedAttributes);
        scan.clone().index_name("teams").send().await.expect(name);
        match scan.index_name("near").send().await {
            Ok(_) => assert!(!is_denied, "{name} has read the entries"),
            Err(error) => assert!(is_denied && error.is_access_denied(), "{name}: {error}"),
        }
    }
}
