//! A request that times out reports correctly whether it was applied.

use std::time::Duration;

use stator_model::api::PutItem;
use stator_model::error::Applied;
use stator_model::{AttributeValue, EncodedItem, Item};

use crate::in_process::{Cluster, get, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_expires_before_it_starts_is_reported_as_not_applied() {
    let cluster = Cluster::start(1, |_| {}).await;
    cluster.create_table("music").await;
    let node = cluster.node(0);
    put(&node, "music", "first", "so that the table is known").await;
    let mut not_applied = Vec::new();
    for n in 0..600 {
        let id = format!("song-{n}");
        let item = Item::from([
            ("id".to_owned(), AttributeValue::from(id.clone())),
            ("value".to_owned(), AttributeValue::from("there")),
        ]);
        let item = EncodedItem::encode(&item);
        let put = PutItem { table_name: "music".into(), item, ..PutItem::default() };
        // A request with a zero timeout is never started.
        let now = node.call(&put.clone().into(), "test".into(), Some(Duration::ZERO)).await;
        assert_eq!(now.expect_err("too late").applied(), Applied::No);
        // Some requests expire before the host sees them, some expire while being written, and some
        // succeed.
        let time = Duration::from_micros(1 + 3 * n);
        match node.call(&put.into(), "test".into(), Some(time)).await {
            Err(error) if error.applied() == Applied::No => not_applied.push(id),
            Ok(_) => assert_eq!(get(&node, "music", &id).await.as_deref(), Some("there")),
            Err(_) => {}
        }
    }
    assert!(!not_applied.is_empty(), "no timeout was reported as not applied");
    put(&node, "music", "last", "behind all of them").await;
    for id in not_applied {
        assert_eq!(get(&node, "music", &id).await, None, "{id} was reported as not applied");
    }
}
