//! The typed API and DynamoDB's API share the tags of a table.

use serde_json::json;
use stator_model::Request;
use stator_model::api::{TagResource, UntagResource};

use super::dynamodb_reads::{LONG, empty_node, send, wait_active};
use crate::testing::new_table;

#[tokio::test]
async fn typed_requests_change_the_tags_within_their_limit() {
    let node = empty_node().await;
    let call = async |request: Request| node.call(&request, "test".into(), Some(LONG)).await;
    call(new_table("songs").into()).await.expect("created");
    wait_active(&node, "songs").await;
    let keys = |from: u32, to: u32| (from..to).map(|n| n.to_string());
    let tag =
        |from, to| TagResource::new("songs", keys(from, to).map(|key| (key, "a".into())).collect());
    call(tag(0, 50).into()).await.expect("tagged");
    for (request, why) in [(tag(50, 51), "Number of Tags exceed"), (tag(0, 0), "Atleast one Tag")] {
        let error = call(request.into()).await.expect_err(why);
        assert!(error.message().starts_with(why), "{error}");
    }
    call(UntagResource::new("songs", keys(1, 50).collect()).into()).await.expect("removed");
    let body = json!({"ResourceArn": "arn:aws:dynamodb:us-east-1:000000000000:table/songs"});
    let listed = send(&node, "ListTagsOfResource", &body).await;
    assert_eq!(listed, Ok(json!({"Tags": [{"Key": "0", "Value": "a"}]})));
}
