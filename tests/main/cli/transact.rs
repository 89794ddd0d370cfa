//! `stator transact`.

use serde_json::{Value, json};
use stator_test_support::process::Database;

use super::music;

fn key(song: &str) -> Value {
    json!({"artist": {"S": "Acme"}, "song": {"S": song}})
}

/// An update that counts a play of a song.
fn play(song: &str) -> Value {
    json!({"Update": {
        "TableName": "music",
        "Key": key(song),
        "UpdateExpression": "ADD #p :one",
        "ExpressionAttributeNames": {"#p": "plays"},
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    }})
}

fn plays(database: &Database, songs: &[&str]) -> Vec<Value> {
    let get =
        |song| json!({"TableName": "music", "Key": key(song), "ProjectionExpression": "plays"});
    let gets: Value = songs.iter().map(|song| json!({"Get": get(song)})).collect();
    database.run_with(&["transact", "-"], &gets.to_string()).lines()
}

#[test]
fn a_transaction_is_applied_once_or_cancelled_with_its_reasons() {
    let node = music();
    let database = &node.database;
    let actions = json!([play("a"), play("b"), {"Put": {"TableName": "music", "Item": key("c")}}]);
    let request = json!({"TransactItems": actions, "ClientRequestToken": "first"});
    std::fs::write(database.dir().join("plays.json"), request.to_string()).expect("written");
    assert_eq!(database.run(&["transact", "@plays.json"]).ok(), "");
    database.run(&["transact", "file://plays.json"]).ok();
    database.run(&["transact", &actions.to_string(), "--token", "first"]).ok();
    let once = json!({"plays": {"N": "1"}});
    let all = plays(database, &["a", "b", "c", "d"]);
    assert_eq!(all, [once.clone(), once.clone(), json!({}), Value::Null]);

    let exists = json!({
        "TableName": "music", "Key": key("d"), "ConditionExpression": "attribute_exists(song)",
    });
    let unplayed = json!({
        "TableName": "music", "Key": key("b"), "ConditionExpression": "attribute_not_exists(plays)",
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    });
    let actions = json!([play("a"), {"ConditionCheck": exists}, {"Delete": unplayed}]).to_string();
    let error = database.run(&["transact", &actions]).refused(1);
    let lines: Vec<_> = error.lines().skip(1).collect();
    let failed = "in music: ConditionalCheckFailed: The conditional request failed";
    assert_eq!(lines[0], format!("  action 2, ConditionCheck {failed}"));
    assert_eq!(lines[1], format!("  action 3, Delete {failed}"));
    assert!(lines.len() == 3 && lines[2].contains(r#""plays":{"N":"1"}"#), "{error}");
    assert_eq!(plays(database, &["a"]), [once]);
}

#[test]
fn invalid_transactions_are_refused_with_their_cause() {
    // These errors come before any connection.
    let database = Database::at("127.0.0.1:1");
    let with = |name: &str, value: Value| {
        let mut action = play("a");
        action["Update"][name] = value;
        json!([play("b"), action])
    };
    let get = json!({"Get": {"TableName": "music", "Key": key("a")}});
    for (transaction, cause) in [
        (play("a"), "expected a list of actions"),
        (json!([]), "the list of actions is empty"),
        (json!([{"Insert": {}}]), "action 1: unknown action \"Insert\""),
        (json!([{"Put": {}, "Delete": {}}]), "action 1: expected an object with exactly one of"),
        (json!([play("a"), get]), "cannot mix Get with other actions"),
        (json!({"TransactItems": [get], "ClientRequestToken": "t"}), "cannot have a token"),
        (json!({"TransactItems": [get], "Token": "t"}), "unknown member \"Token\""),
        (with("Condition", json!("a = b")), "action 2: Update: unknown member \"Condition\""),
        (with("UpdateExpression", Value::Null), "action 2: Update: UpdateExpression is missing"),
        (with("Key", json!({"artist": "Acme"})), "Values need their types"),
        (with("ReturnValuesOnConditionCheckFailure", json!("ALL")), "expected ALL_OLD or NONE"),
    ] {
        let error = database.run(&["transact", &transaction.to_string()]).refused(2);
        assert!(error.contains(cause), "{transaction}: {error}");
    }
}

#[test]
fn a_missing_table_is_named_and_too_many_values_are_refused_before_parsing() {
    let node = music();
    let database = &node.database;
    for kind in ["Get", "Delete"] {
        let actions =
            ["music", "other"].map(|it| json!({kind: {"TableName": it, "Key": key("a")}}));
        let error = database.run(&["transact", &json!(actions).to_string()]).refused(1);
        assert!(error.contains("There is no table other."), "{error}");
    }
    let long = format!(r#"{{"v": {{"L": [{}0]}}}}"#, "0,".repeat(420_000));
    let list = format!(r#"[{}, {{"Put": {{"TableName": "music", "Item": {long}}}}}]"#, play("a"));
    for (command, input, part) in [
        ("transact -", &list, "action 2"),
        ("transact -", &format!(r#"{{"TransactItems": {list}}}"#), "action 2"),
        ("transact -", &long, "transact"),
        ("item get music --key -", &long, "--key"),
        ("scan music --filter a=b --values -", &long, "--values"),
        ("scan music --filter a=b --names -", &long, "--names"),
    ] {
        let error = database.run_with(&Vec::from_iter(command.split(' ')), input).refused(1);
        assert!(error.contains(part) && error.contains("too many values"), "{command}: {error}");
    }
}
