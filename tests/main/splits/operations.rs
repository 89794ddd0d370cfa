//! The operations that order splits and control them.

use stator_model::ErrorKind::{ResourceNotFound, Validation};
use stator_model::api::SplitTable;

use super::{client_of, describe, split, start, steady};
use crate::in_process::call;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_without_automatic_splits_still_splits_on_request() {
    let cluster = start(1, steady).await;
    cluster.create_table("music").await;
    let (node, client) = (cluster.any(), client_of(&cluster).await);
    assert!(describe(&node, "music").await.is_automatic);
    client.update_splits().table_name("music").automatic(false).send().await.expect("changed");
    split(&node, "music", 3).await;
    let state = client.split_table().table_name("music").partitions(2).send().await.expect("done");
    assert_eq!((state.partitions, state.wanted_partitions, state.is_automatic), (3, None, false));

    for (table, index, partitions, expected) in [
        ("music", None, 0, Validation),
        ("music", None, 1025, Validation),
        ("music:by-year", None, 4, Validation),
        ("music", Some("a:b"), 4, Validation),
        ("music", Some("by-year"), 4, Validation),
        ("films", None, 4, ResourceNotFound),
    ] {
        let mut request = SplitTable::new(table, partitions);
        request.index_name = index.map(str::to_owned);
        let error = call(&node, request.clone()).await.expect_err("refused");
        assert_eq!(error.kind(), expected, "{request:?}");
    }
}
