//! A table's label needs a permission on the cluster, also when a tag sets it.

use serde_json::{Value, json};
use stator::KeyType;

use super::{Secure, exception};

const LABEL: &str = "stator:label";
const MANAGE: &str = "stator:ManagePlacement";
const ARN: &str = "arn:aws:dynamodb:local:000000000000:table/songs";

/// The body of CreateTable, TagResource and UntagResource.
fn with_tag(key: &str, value: &str) -> Value {
    json!({
        "TableName": "songs", "BillingMode": "PAY_PER_REQUEST", "SSESpecification": {"Enabled": true},
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "ResourceArn": ARN, "Tags": [{"Key": key, "Value": value}], "TagKeys": [key],
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owner_of_a_table_sets_only_the_labels_that_its_policy_names() {
    let cluster = Secure::start(1, &[("STATOR_LABELS", "eu,us")]);
    let allow =
        |action: &str, on: &str| json!({"Effect": "Allow", "Action": action, "Resource": on});
    let mut only_eu = allow(MANAGE, "*");
    only_eu["Condition"] = json!({"StringEquals": {"aws:RequestTag/stator:label": "eu"}});
    let tenant = cluster.key_with("tenant", &json!([allow("*", ARN), only_eu]));
    let label = || cluster.run("table placement songs -o json").json()["label"].clone();

    let created = cluster.call(&tenant, "CreateTable", &with_tag(LABEL, "eu")).await;
    assert_eq!(exception(&created), "", "{created}");
    let client = cluster.client(&tenant);
    client.wait_until_active("songs").await.expect("active");
    for operation in ["CreateTable", "TagResource", "UntagResource"] {
        let denied = cluster.call(&tenant, operation, &with_tag(LABEL, "us")).await;
        assert!(denied.to_string().contains(MANAGE), "{operation}: {denied}");
    }
    let create = client.create_table().table_name("songs").partition_key("id", KeyType::S);
    assert!(create.label("us").send().await.is_err_and(|it| it.is_access_denied()));
    let update = client.update_placement().table_name("songs");
    assert!(update.label("").send().await.is_err_and(|it| it.is_access_denied()));
    assert_eq!(label(), "eu");

    let tagger = cluster.key_with("tagger", &json!([allow("dynamodb:TagResource", "*")]));
    let denied = cluster.call(&tagger, "TagResource", &with_tag("stator:leader-zone", "a")).await;
    assert!(denied.to_string().contains("dynamodb:UpdateTable"), "{denied}");

    cluster.run("table placement songs --label us").ok();
    cluster.run("table tags songs --set stator:label=mars").refused(1);
    assert_eq!(cluster.run("table tags songs -o json").json(), json!({LABEL: "us"}));
    cluster.run("table tags songs --remove stator:label").ok();
    assert!(label().is_null());
    cluster.run("table placement songs --label eu").ok();
    cluster.run("table tags songs --remove stator:label").ok();
    assert_eq!(label(), "eu", "no tag has set this label");

    let status = cluster.run("status -o json").json();
    assert!(status["problems"].to_string().contains("SSESpecification is set on the table songs"));
    assert_eq!(status["backup_risks"], json!([]));
}
