//! Each region splits a shared table by itself.

use std::collections::BTreeMap;

use stator_model::ErrorKind;
use stator_model::api::ReplicaUpdate;

use super::{await_format, split};
use crate::in_process::{Cluster, put};
use crate::server::tables::regions::{
    TABLE, add_region, all, delete, is_replicated, region, update, wait_converged, wait_for_table,
};

/// Adds items with a prefix, and deletes some of the earlier ones.
async fn write(cluster: &Cluster, prefix: &str, expected: &mut BTreeMap<String, String>) {
    for (id, _) in [expected.pop_first(), expected.pop_last()].into_iter().flatten() {
        delete(&cluster.any(), &id).await;
    }
    for number in 0..12 {
        let id = format!("{prefix}-{number}");
        put(&cluster.any(), TABLE, &id, prefix).await;
        expected.insert(id, prefix.to_owned());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_converge_after_different_splits() {
    let (eu, mut us) = (region("eu", 1, 1).await, region("us", 1, 1).await);
    eu.create_table(TABLE).await;
    add_region(&eu, "us", &us).await.expect("added");
    update(&eu.any(), ReplicaUpdate::Create("us".into())).await.expect("updated");
    for cluster in [&eu, &us] {
        await_format(&cluster.any()).await;
        wait_for_table(&cluster.any(), is_replicated).await;
    }
    let mut expected = BTreeMap::new();
    write(&us, "before", &mut expected).await;
    split(&us.any(), TABLE, 3).await;
    write(&us, "after", &mut expected).await;
    assert_eq!(wait_converged(&eu, &us).await, expected);

    // The other region lacks the parent's last changes.
    us.crash(0).await;
    write(&eu, "alone", &mut expected).await;
    split(&eu.any(), TABLE, 2).await;
    us.restart(0).await;
    us.wait_ready().await;
    assert_eq!(wait_converged(&eu, &us).await, expected);

    // The children confirm that their region may leave.
    write(&us, "last", &mut expected).await;
    update(&eu.any(), ReplicaUpdate::Delete("us".into())).await.expect("updated");
    wait_for_table(&us.any(), |table| {
        table.as_ref().is_err_and(|error| error.kind() == ErrorKind::ResourceNotFound)
    })
    .await;
    assert_eq!(all(&eu.any()).await, expected);
}
