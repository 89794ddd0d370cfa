//! Multi-region tables: two clusters accept writes independently and converge.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_model::api::{DeleteItem, DeleteTable, DescribeTable, ReplicaUpdate, Scan, UpdateTable};
use stator_model::schema::{ReplicaStatus, TableDescription, TableStatus};
use stator_model::{AttributeValue, Error, ErrorKind, Item};
use stator_proto::v1;
use stator_proto::v1::stator_client::StatorClient;
use stator_server::Node;
use stator_test_support::wait::Wait;
use tokio::time::sleep;

use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};
use crate::server::membership::joining::{joiner, start};
use crate::server::tables::changes::call_with_retry;

pub(crate) const TABLE: &str = "songs";

pub(crate) async fn region(name: &'static str, nodes: usize, partitions: u32) -> Cluster {
    let set_up = move |config: &mut stator_server::config::NodeConfig| {
        config.region = name.to_owned();
        config.table_partitions = partitions;
    };
    Cluster::start(nodes, set_up).await
}

fn endpoint(cluster: &Cluster) -> String {
    format!("http://{}", cluster.any().listening().expect("it listens"))
}

/// Registers `other` with `cluster` as the region `name`.
pub(crate) async fn add_region(
    cluster: &Cluster,
    name: &str,
    other: &Cluster,
) -> Result<(), tonic::Status> {
    let mut client = StatorClient::connect(endpoint(cluster)).await.expect("connected");
    let request =
        v1::AddRegionRequest { region_name: name.to_owned(), endpoints: vec![endpoint(other)] };
    client.add_region(request).await.map(|_| ())
}

pub(crate) async fn update(node: &Node, update: ReplicaUpdate) -> Result<TableDescription, Error> {
    let request = UpdateTable {
        table_name: TABLE.into(),
        replica_update: Some(update),
        ..UpdateTable::default()
    };
    call_with_retry(node, request).await.map(|answer| answer.table)
}

async fn described(node: &Node) -> Result<TableDescription, Error> {
    call_with_retry(node, DescribeTable { table_name: TABLE.into() })
        .await
        .map(|answer| answer.table)
}

/// Waits until the table's description satisfies `predicate`.
pub(crate) async fn wait_for_table(
    node: &Node,
    predicate: impl Fn(&Result<TableDescription, Error>) -> bool,
) {
    let wait = Wait::start();
    loop {
        let table = described(node).await;
        if predicate(&table) {
            return;
        }
        wait.again(format!("{table:?}")).await;
    }
}

/// Whether the table has replicas in other regions, and it and all of them are active.
pub(crate) fn is_replicated(table: &Result<TableDescription, Error>) -> bool {
    let is_active = |table: &TableDescription| {
        table.replicas.iter().all(|it| it.status == ReplicaStatus::Active)
    };
    table.as_ref().is_ok_and(|table| {
        table.status == TableStatus::Active && !table.replicas.is_empty() && is_active(table)
    })
}

/// The values of all items, by their ids.
pub(crate) async fn all(node: &Node) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut start = None;
    loop {
        let scan = Scan {
            table_name: TABLE.into(),
            exclusive_start_key: start,
            consistent_read: Some(true),
            ..Scan::default()
        };
        let page = call_with_retry(node, scan).await.expect("a page");
        for item in page.items {
            let item = item.decode().expect("an item");
            let text = |name: &str| item[name].as_s().expect("a text").to_owned();
            found.insert(text("id"), text("value"));
        }
        start = page.last_evaluated_key;
        if start.is_none() {
            return found;
        }
    }
}

/// Waits until both regions have the same items, and returns them.
pub(crate) async fn wait_converged(one: &Cluster, other: &Cluster) -> BTreeMap<String, String> {
    let wait = Wait::start().every_ms(50);
    loop {
        let (here, there) = (all(&one.any()).await, all(&other.any()).await);
        if here == there {
            return here;
        }
        wait.again(format!("{} items here, {} there", here.len(), there.len())).await;
    }
}

pub(crate) async fn delete(node: &Node, id: &str) {
    let key: Item = [("id".to_owned(), AttributeValue::from(id))].into();
    let delete = DeleteItem { table_name: TABLE.into(), key, ..DeleteItem::default() };
    let wait = Wait::start();
    // A write is uncertain if it is forwarded to a node that has just crashed.
    while let Err(error) = call_with_retry(node, delete.clone()).await {
        assert_eq!(error.kind(), ErrorKind::Uncertain, "{error}");
        wait.again(error.to_string()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_regions_converge_despite_crashes() {
    // The regions have different default partition counts.
    let (mut eu, us) = (region("eu", 3, 3).await, region("us", 1, 2).await);
    eu.create_table(TABLE).await;
    for number in 0..300 {
        put(&eu.any(), TABLE, &format!("old-{number}"), "eu").await;
    }
    // Large enough to trigger the compression of its batch.
    put(&eu.any(), TABLE, "old-1", &"eu".repeat(5_000)).await;
    let refused = update(&eu.any(), ReplicaUpdate::Create("us".into())).await;
    assert!(refused.expect_err("not known").message().contains("Region us is not supported"));
    add_region(&eu, "us", &us).await.expect("added");
    let updated = update(&eu.any(), ReplicaUpdate::Create("us".into())).await.expect("updated");
    assert_eq!((updated.status, updated.replicas.len()), (TableStatus::Updating, 1));
    wait_for_table(&eu.any(), is_replicated).await;
    wait_for_table(&us.any(), is_replicated).await;
    assert_eq!(
        described(&us.any()).await.expect("there").partitions,
        3,
        "the same partition count as the source"
    );
    assert_eq!(all(&us.any()).await.len(), 300, "active only after the initial sync");

    // Both regions write, while a node crashes and restarts.
    for number in 0..200 {
        let id = format!("new-{}", number % 50);
        let (one, other) = if number % 2 == 0 { (&eu, &us) } else { (&us, &eu) };
        put(&one.any(), TABLE, &id, &format!("{number}")).await;
        if number % 7 == 0 {
            delete(&other.any(), &format!("old-{number}")).await;
        }
        if number == 60 {
            eu.crash(0).await;
        }
        if number == 120 {
            eu.restart(0).await;
        }
    }
    let same = wait_converged(&eu, &us).await;
    assert_eq!(same.len(), 300 - 29 + 50);

    // A write wins over every version that its region has already received.
    put(&us.any(), TABLE, "new-1", "last").await;
    let wait = Wait::start();
    while get(&eu.any(), TABLE, "new-1").await.as_deref() != Some("last") {
        wait.again("the last write does not arrive").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_can_be_removed_and_invalid_updates_are_refused() {
    let (eu, us) = (region("eu", 1, 1).await, region("us", 1, 1).await);
    let wrong_name = add_region(&eu, "asia", &us).await.expect_err("it is called us");
    assert!(wrong_name.message().contains("region is us, not asia"), "{wrong_name}");
    let own = add_region(&eu, "eu", &us).await.expect_err("its own name");
    assert!(own.message().contains("eu is this cluster's own region"), "{own}");
    let namesake = region("eu", 1, 1).await;
    let same = add_region(&eu, "us", &namesake).await.expect_err("the same name");
    assert!(same.message().contains("Both clusters have the region eu"), "{same}");
    add_region(&us, "eu", &eu).await.expect("added");
    eu.create_table(TABLE).await;
    put(&eu.any(), TABLE, "a", "1").await;

    let create = |name: &str| ReplicaUpdate::Create(name.to_owned());
    let local = update(&eu.any(), create("eu")).await.expect_err("the local one");
    assert!(local.message().starts_with("Cannot add, delete, or update the local region"));
    let absent = update(&eu.any(), ReplicaUpdate::Delete("us".into())).await;
    assert!(absent.expect_err("not there").message().ends_with("was not found."));
    us.create_table(TABLE).await;
    let exists = update(&eu.any(), create("us")).await.expect_err("it already exists");
    assert!(exists.message().contains("one or more replicas already existed as tables"));
    call_with_retry(&us.any(), DeleteTable { table_name: TABLE.into() }).await.expect("deleted");
    wait_for_table(&us.any(), Result::is_err).await;

    update(&eu.any(), create("us")).await.expect("updated");
    wait_for_table(&eu.any(), is_replicated).await;
    assert_eq!(get(&us.any(), TABLE, "a").await.as_deref(), Some("1"));

    // Removing a replica deletes the table in that region. The other region keeps it.
    update(&eu.any(), ReplicaUpdate::Delete("us".into())).await.expect("updated");
    wait_for_table(&us.any(), |table| {
        table.as_ref().is_err_and(|error| error.kind() == ErrorKind::ResourceNotFound)
    })
    .await;
    wait_for_table(&eu.any(), |table| {
        table.as_ref().is_ok_and(|it| it.status == TableStatus::Active && it.replicas.is_empty())
    })
    .await;
    put(&eu.any(), TABLE, "b", "2").await;
    // The replica can be added again. Deleting the table in one region keeps it in the other.
    update(&eu.any(), create("us")).await.expect("updated");
    wait_for_table(&eu.any(), is_replicated).await;
    wait_for_table(&us.any(), is_replicated).await;
    assert_eq!(wait_converged(&eu, &us).await.len(), 2);
    call_with_retry(&eu.any(), DeleteTable { table_name: TABLE.into() }).await.expect("deleted");
    wait_for_table(&us.any(), |table| table.as_ref().is_ok_and(|table| table.replicas.is_empty()))
        .await;
    assert_eq!(all(&us.any()).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_region_can_delete_the_last_copy_in_another_region() {
    let (eu, us) = (region("eu", 1, 1).await, region("us", 1, 1).await);
    add_region(&eu, "us", &us).await.expect("added");
    eu.create_table(TABLE).await;
    put(&eu.any(), TABLE, "a", "1").await;
    update(&eu.any(), ReplicaUpdate::Create("us".into())).await.expect("updated");
    wait_for_table(&eu.any(), is_replicated).await;
    wait_for_table(&us.any(), is_replicated).await;

    // Each region removes the other's replica concurrently.
    let remove = |name: &str| ReplicaUpdate::Delete(name.to_owned());
    let (node, other) = (eu.any(), us.any());
    let (one, other) = tokio::join!(update(&node, remove("us")), update(&other, remove("eu")));
    assert!(one.is_ok() && other.is_ok(), "{one:?} {other:?}");
    wait_for_table(&us.any(), Result::is_err).await;
    wait_for_table(&eu.any(), |it| it.as_ref().is_ok_and(|it| it.status == TableStatus::Active))
        .await;
    assert_eq!(all(&eu.any()).await.len(), 1);

    // A region that was removed as lost cannot delete the other region's replica.
    let added = async || {
        loop {
            if update(&eu.any(), ReplicaUpdate::Create("us".into())).await.is_ok() {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, added()).await.expect("the replica can be added again");
    wait_for_table(&eu.any(), is_replicated).await;
    wait_for_table(&us.any(), is_replicated).await;
    let mut client = StatorClient::connect(endpoint(&eu)).await.expect("connected");
    let lost = v1::RemoveRegionRequest { region_name: "us".to_owned(), is_lost: true };
    client.remove_region(lost).await.expect("removed");
    put(&eu.any(), TABLE, "b", "2").await;
    // This fails if `us` already knows of its removal.
    let _ = update(&us.any(), remove("eu")).await;
    wait_for_table(&us.any(), |it| it.as_ref().is_ok_and(|it| it.replicas.is_empty())).await;
    // `b` may have reached `us` while the removal was spreading, but a later write cannot.
    put(&eu.any(), TABLE, "c", "3").await;
    sleep(Duration::from_millis(500)).await;
    let (here, there) = (all(&eu.any()).await, all(&us.any()).await);
    assert!(here.len() == 3 && there.contains_key("a") && !there.contains_key("c"), "{there:?}");
    // The removed region can delete its own copy once pending updates have finished.
    let wait = Wait::start().every_ms(50);
    while let Err(error) =
        call_with_retry(&us.any(), DeleteTable { table_name: TABLE.into() }).await
    {
        assert_eq!(error.kind(), ErrorKind::ResourceInUse, "{error}");
        wait.again(error.to_string()).await;
    }
    wait_for_table(&us.any(), Result::is_err).await;
    assert_eq!(all(&eu.any()).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_learns_the_new_nodes_of_another_one() {
    let (eu, us) = (region("eu", 1, 1).await, region("us", 1, 1).await);
    add_region(&eu, "us", &us).await.expect("added");
    let directory = tempfile::tempdir().expect("a directory");
    let joined = start(joiner(&us, directory.path())).await.expect("joins");
    let new = format!("http://{}", joined.listening().expect("it listens"));
    let mut client = StatorClient::connect(endpoint(&eu)).await.expect("connected");
    let wait = Wait::start().every_ms(50);
    loop {
        let listed =
            client.list_regions(v1::ListRegionsRequest {}).await.expect("listed").into_inner();
        if listed.regions.iter().any(|it| it.region_name == "us" && it.endpoints.contains(&new)) {
            break;
        }
        wait.again(format!("{listed:?}")).await;
    }
}
