//! Creating and deleting tables while nodes crash and restart.

use stator_model::api::{CreateTable, DeleteTable, DescribeTable};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, TableStatus};
use stator_model::{Answer, ErrorKind, Request};
use stator_test_support::wait::Wait;
use tokio::time::{Instant, timeout};

use crate::in_process::{Cluster, TEST_TIMEOUT, call_patiently, get, put};

/// Deletes a table, and waits until its name is free.
pub(crate) async fn delete_table(cluster: &Cluster, name: &str) {
    call_patiently(&cluster.any(), DeleteTable { table_name: name.into() }).await.expect("deleted");
    let describe = Request::from(DescribeTable { table_name: name.into() });
    let wait = Wait::at_most(10 * TEST_TIMEOUT);
    loop {
        let described = call_patiently(&cluster.any(), describe.clone()).await;
        match described {
            Err(error) if error.kind() == ErrorKind::ResourceNotFound => return,
            other => wait.again(format!("still there: {other:?}")).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_is_used_again_is_another_table_on_every_node() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    for round in 0..5 {
        cluster.create_table("music").await;
        for n in 0..3 {
            // Each node caches tables by name. A stale entry must not serve the old table.
            assert_eq!(get(&cluster.node(n), "music", "song").await, None, "round {round}");
            put(&cluster.node(n), "music", &format!("song-{n}"), "here").await;
        }
        put(&cluster.node(round % 3), "music", "song", "of this round").await;
        delete_table(&cluster, "music").await;
    }
    // A node that is down does not block reuse of the name, and removes its old replicas after the
    // restart.
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "old").await;
    cluster.crash(2).await;
    delete_table(&cluster, "music").await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "new").await;
    cluster.restart(2).await;
    cluster.wait_ready().await;
    assert_eq!(get(&cluster.node(2), "music", "song").await.as_deref(), Some("new"));
    let held = cluster.wait_equal().await;
    assert_eq!(held.len(), 2, "the catalog and one partition: {held:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_data_does_not_come_back_under_its_id() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "kept").await;
    cluster.crash(2).await;
    cluster.wipe(2).await;
    cluster.restart(2).await;
    let why = timeout(TEST_TIMEOUT, cluster.node(2).failed()).await.expect("the node fails");
    assert!(why.contains("data directory"), "{why}");
    let refused =
        call_patiently(&cluster.node(2), DescribeTable { table_name: "music".into() }).await;
    assert_eq!(refused.expect_err("it serves nothing").kind(), ErrorKind::Unavailable);
    assert_eq!(get(&cluster.node(0), "music", "song").await.as_deref(), Some("kept"));
    cluster.create_table_on("films", &[0, 1]).await;
    put(&cluster.node(1), "films", "film", "two of three go on").await;
}

/// Creates a table with `partitions` partitions, and waits until it is active.
async fn create_large(cluster: &Cluster, name: &str, partitions: u32) {
    let id = KeyAttribute { name: "id".into(), key_type: KeyType::S };
    let create = CreateTable {
        table_name: name.into(),
        key_schema: KeySchema::new(id, None),
        partitions: Some(partitions),
        deletion_protection: false,
        stream: None,
        global_indexes: Vec::new(),
    };
    call_patiently(&cluster.node(0), create).await.expect("created");
    let describe = Request::from(DescribeTable { table_name: name.into() });
    let wait = Wait::at_most(10 * TEST_TIMEOUT);
    loop {
        let described = call_patiently(&cluster.node(0), describe.clone()).await;
        match described {
            Ok(Answer::DescribeTable(answer)) if answer.table.status == TableStatus::Active => {
                return;
            }
            other => wait.again(format!("not active: {other:?}")).await,
        }
    }
}

/// To see the timings, run `cargo test --workspace --test main thousand -- --nocapture`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_of_a_thousand_partitions_is_created_and_deleted() {
    let cluster = Cluster::start(3, |_| {}).await;
    let begun = Instant::now();
    create_large(&cluster, "large", 1000).await;
    let created = begun.elapsed();
    put(&cluster.node(1), "large", "song", "value").await;
    let begun = Instant::now();
    delete_table(&cluster, "large").await;
    let (deleted, mut out) = (begun.elapsed(), std::io::stdout());
    use std::io::Write as _;
    writeln!(out, "1,000 partitions made in {created:.1?}, removed in {deleted:.1?}")
        .expect("printed");
}
