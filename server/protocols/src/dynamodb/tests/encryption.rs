//! Encryption keys in requests and in table descriptions.

use serde_json::{Value, json};
use stator_catalog::options::TableOptions;

use super::changing::update;
use super::refusal;
use super::tables::{created, describe, updated};

const KEY: &str = "arn:aws:kms:eu-west-1:123456789012:key/0a1b2c3d-0000-4000-8000-0123456789ab";
const USED: &str = "One or more parameter values were invalid: Table is already encrypted with given KMSMasterKeyId. Use \
                    KMSMasterKeyId parameter if you want to change Master Key";

fn with(specification: &Value) -> Value {
    json!({"BillingMode": "PAY_PER_REQUEST", "SSESpecification": specification})
}

/// The ARN in the description of an encrypted table.
fn key(options: &TableOptions) -> String {
    let described = describe(options)["SSEDescription"].clone();
    let key = described["KMSMasterKeyArn"].as_str().expect("an ARN").to_owned();
    assert_eq!(described, json!({"Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": key}));
    key
}

#[test]
fn a_table_is_described_with_the_arn_of_its_key() {
    let created = |key: &str| {
        created(&with(&json!({"Enabled": true, "SSEType": "KMS", "KMSMasterKeyId": key})))
    };
    assert_eq!(key(&created(KEY)), KEY);
    let local = "arn:aws:kms:local:000000000000:key/";
    assert_eq!(key(&created("0a1b")), format!("{local}0a1b"));
    assert_eq!(key(&created("key/0a1b")), format!("{local}0a1b"));
    let default = key(&self::created(&with(&json!({"Enabled": true}))));
    let id = default.strip_prefix(local).expect("a local key");
    assert_eq!(id.len(), "0a1b2c3d-0000-4000-8000-0123456789ab".len());
    assert_eq!(key(&created("alias/aws/dynamodb")), default);
    assert_eq!(key(&created("arn:aws:kms:local:000000000000:alias/aws/dynamodb")), default);
    assert_ne!(key(&created("alias/mine")), default);
    for none in [json!({}), json!({"Enabled": false})] {
        assert_eq!(describe(&self::created(&with(&none))).get("SSEDescription"), None);
    }
}

#[test]
fn the_key_of_a_table_can_be_changed() {
    let change = |specification: Value| json!({"SSESpecification": specification});
    let on = change(json!({"Enabled": true}));
    let off = change(json!({"Enabled": false}));
    let other = change(json!({"Enabled": true, "SSEType": "KMS", "KMSMasterKeyId": KEY}));
    let plain = created(&json!({"BillingMode": "PAY_PER_REQUEST"}));
    let encrypted = updated(&plain, &on, 2_000_000).expect("changed");
    let changed = updated(&encrypted, &other, 2_000_000).expect("changed");
    assert_eq!(key(&changed), KEY);
    for same in [&on, &other] {
        assert_eq!(updated(&changed, same, 2_000_000).expect_err("no change").message(), USED);
    }
    let decrypted = updated(&changed, &off, 2_000_000).expect("changed");
    assert_eq!(describe(&decrypted).get("SSEDescription"), None);

    for (before, body) in [(&plain, &on), (&encrypted, &other), (&changed, &off)] {
        let shown = update(before, body);
        assert_eq!(shown["TableStatus"], "UPDATING");
        assert_eq!(shown["SSEDescription"]["Status"], "UPDATING");
    }
    assert_eq!(update(&plain, &off).get("SSEDescription"), None);
}

#[test]
fn contradictory_keys_are_refused() {
    for (specification, problem) in [
        (json!({"SSEType": "KMS"}), "SSEType can not be specified if Enabled is false"),
        (json!({"KMSMasterKeyId": "a"}), "KMSMasterKeyId can not be specified if Enabled is false"),
        (json!({"Enabled": true, "SSEType": "AES256"}), "SSEType AES256 is not supported"),
        (
            json!({"Enabled": true, "KMSMasterKeyId": "a"}),
            "SSEType KMS is required if KMSMasterKeyId is specified",
        ),
    ] {
        let body = json!({"TableName": "music", "SSESpecification": specification}).to_string();
        let text = format!("One or more parameter values were invalid: {problem}");
        assert_eq!(refusal("UpdateTable", &body).1, Some(text));
    }
}
