use serde_json::{Value, json};
use stator_model::schema::{ReplicaDescription, ReplicaStatus, TableDescription};

use super::super::{Region, description};
use super::tables::described;
use super::{read, refusal};

#[test]
fn a_replica_has_the_arn_of_its_region() {
    let replica =
        ReplicaDescription { region_name: "eu-west-1".to_owned(), status: ReplicaStatus::Active };
    let mut written =
        description::describe(&TableDescription { replicas: vec![replica], ..described() });
    Region::new(Some("us-west-2")).set_in_description(&mut written);
    let arn = |region| format!("arn:aws:dynamodb:{region}:000000000000:table/music");
    assert_eq!(written["Replicas"][0]["ReplicaArn"], arn("eu-west-1"));
    let index = format!("{}/index/by-year", arn("us-west-2"));
    assert_eq!(written["GlobalSecondaryIndexes"][0]["IndexArn"], index);
}

#[test]
fn settings_of_replicas_are_refused_by_name() {
    let body =
        |update: Value| json!({"TableName": "music", "ReplicaUpdates": [update]}).to_string();
    let text = |body: &str| refusal("UpdateTable", body).1.expect("a message");
    let units = json!({"ReadCapacityUnits": 1});
    for action in ["Create", "Update"] {
        for (member, value, inner) in [
            ("TableClassOverride", json!("STANDARD_INFREQUENT_ACCESS"), ""),
            ("KMSMasterKeyId", json!("key"), ""),
            ("OnDemandThroughputOverride", json!({"MaxReadRequestUnits": 1}), ""),
            ("ProvisionedThroughputOverride", units.clone(), ""),
            (
                "GlobalSecondaryIndexes",
                json!([{"IndexName": "by-year", "ProvisionedThroughputOverride": units}]),
                ".ProvisionedThroughputOverride",
            ),
        ] {
            let expected = format!(
                "Stator does not support the parameter ReplicaUpdates.{action}.{member}{inner}: \
                 change the setting with UpdateTable in the region west"
            );
            assert_eq!(
                text(&body(json!({action: {"RegionName": "west", member: value}}))),
                expected
            );
        }
    }
    let west = json!({"RegionName": "west"});
    let leave = json!({"RegionName": "west", "DisassociationMode": "WAIT_FOR_REPLICATION"});
    let protect = json!({"TableName": "music", "DeletionProtectionEnabled": true, "DisassociationProtectionEnabled": true});
    for (body, part) in [
        (body(json!({"Disassociate": leave})), "the parameter ReplicaUpdates.Disassociate"),
        (protect.to_string(), "the parameter DisassociationProtectionEnabled"),
        (body(json!({"Create": west, "Delete": west})), "more than one create or delete"),
        (body(json!({"Update": west})), "There are no actions specified"),
    ] {
        assert!(text(&body).contains(part), "{}", text(&body));
    }
    let plain = json!({"RegionName": "west", "GlobalSecondaryIndexes": [{"IndexName": "by-year"}]});
    assert!(read("UpdateTable", &body(json!({"Create": plain}))).is_ok());
}
