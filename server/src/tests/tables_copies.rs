//! Tests of `tables::copies` that need a whole node.

use std::time::Duration;

use stator_model::api::CreateTableWithCopies;
use stator_proto::v1;
use stator_server_data::config::NodeConfig;
use stator_server_data::formats::WITH_MEMBER_CHANGES;

use crate::node::Node;
use crate::testing::new_table;

const PATIENCE: Duration = Duration::from_secs(60);

fn music() -> CreateTableWithCopies {
    CreateTableWithCopies { table: new_table("music"), copies: 5 }
}

#[tokio::test]
async fn an_embedded_database_ignores_a_valid_number_of_copies() {
    let node = Node::embedded(NodeConfig::default(), true).await.expect("a node in memory");
    node.wait_ready(PATIENCE).await.expect("ready");
    let cx = node.inner.service.background_context(PATIENCE);
    let even = CreateTableWithCopies { copies: 2, ..music() };
    let refused = stator_server_entry::serve(&node.inner, &even.into(), &cx)
        .await
        .expect_err("an even number");
    assert_eq!(refused.message(), "invalid number of copies 2: expected 1, 3 or 5");
    stator_server_entry::serve(&node.inner, &music().into(), &cx).await.expect("created");
    assert_eq!(node.inner.tables.existing_table("music", &cx).await.expect("read").copies, None);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_setting_is_stored_while_the_upgrade_waits_for_a_node() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = NodeConfig {
        data_dir: directory.path().to_owned(),
        listen: ([127, 0, 0, 1], 0).into(),
        admin_listen: None,
        min_free: stator_server_data::config::ByteSize::mib(1),
        newest_format: WITH_MEMBER_CHANGES - 1,
        ..NodeConfig::default()
    };
    let sockets = crate::node::Sockets::bind(&config).await.expect("a port");
    let node = Node::serve(config, sockets).await.expect("starts");
    node.wait_ready(PATIENCE).await.expect("ready");
    let (tables, service) = (&node.inner.tables, &node.inner.service);
    let briefly = || service.background_context(Duration::from_millis(100));
    let refusals = [
        tables.create_table_with_copies(&music(), &briefly()).await.map(drop),
        tables
            .set_cluster_copies(v1::SetClusterCopiesRequest { copies: 1 }, &briefly())
            .await
            .map(drop),
    ];
    for refused in refusals {
        assert!(refused.expect_err("refused").message().contains("the upgrade waits for"));
    }
    let cx = service.background_context(PATIENCE);
    let cluster = stator_server_control::membership::description::describe_cluster(
        &node.inner.membership,
        &cx,
    )
    .await;
    assert_eq!(cluster.upgrade.expect("pending").outdated_node_ids, [1]);
    node.shutdown().await;
}
