//! Comparison of replicas during writes, and detection of a replica that was altered on disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use stator_model::{AttributeValue, EncodedItem, Item};
use stator_proto::v1::stator_client::StatorClient;
use stator_proto::v1::{self, Verdict};
use stator_server::config::ByteSize;
use stator_storage::item::StoredItem;
use stator_test_support::wait::Wait;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};
use crate::server::faults::disk::{change, damage};
use crate::server::membership::joining::client;
use crate::server::support::baseline::metric;

const TABLE: &str = "music";

/// The groups of the table.
async fn groups(client: &mut StatorClient<Channel>) -> Vec<u64> {
    let request = v1::DescribeRoutesRequest { table_name: TABLE.into() };
    let routes = client.describe_routes(request).await.expect("routes").into_inner();
    routes.partitions.iter().map(|partition| partition.group).collect()
}

/// A partition's entry in `DescribeCluster`.
async fn partition(client: &mut StatorClient<Channel>, group: u64) -> v1::PartitionDescription {
    let report = client.describe_cluster(v1::DescribeClusterRequest {}).await;
    let mut report = report.expect("an answer").into_inner().partitions.into_iter();
    report.find(|partition| partition.group == group).expect("the partition is listed")
}

async fn verify(client: &mut StatorClient<Channel>, group: u64) -> v1::VerifyPartitionResponse {
    let request = v1::VerifyPartitionRequest { group };
    client.verify_partition(request).await.expect("verified").into_inner()
}

/// Puts items until `stop` is set. The task returns the number of puts.
fn write(cluster: &Cluster, stop: &Arc<AtomicBool>) -> tokio::task::JoinHandle<u64> {
    let (node, stop) = (cluster.node(0), stop.clone());
    tokio::spawn(async move {
        let done = AtomicU64::new(0);
        let write = async |from: u64| {
            while !stop.load(Ordering::Relaxed) {
                let n = done.fetch_add(1, Ordering::Relaxed);
                put(&node, TABLE, &format!("{from} {}", n % 500), &n.to_string()).await;
            }
        };
        tokio::join!(write(1), write(2), write(3), write(4));
        done.into_inner()
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_compare_equal_during_writes() {
    let cluster = Cluster::start(3, |config| config.table_partitions = 2).await;
    cluster.create_table(TABLE).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = write(&cluster, &stop);
    let mut compared = 0;
    let mut indexes = std::collections::BTreeSet::new();
    for round in 0..15 {
        let mut client = client(&cluster, round % 3).await;
        for group in groups(&mut client).await {
            let report = verify(&mut client, group).await;
            assert_ne!(report.verdict(), Verdict::Different, "a false alarm: {report:?}");
            if report.verdict() == Verdict::Equal {
                compared += 1;
                indexes.insert((group, report.index));
                assert!(report.replicas.len() == 3 && report.table_name == TABLE, "{report:?}");
            }
        }
    }
    stop.store(true, Ordering::Relaxed);
    let written = writer.await.expect("written");
    assert!(compared >= 20, "only {compared} of 30 were compared");
    assert!(written > 100 && indexes.len() == compared, "{written} writes, {indexes:?}");
    // The catalog's partition, and a partition that does not exist.
    let mut client = client(&cluster, 1).await;
    assert_eq!(verify(&mut client, 0).await.verdict(), Verdict::Equal);
    let nothing = client.verify_partition(v1::VerifyPartitionRequest { group: 77 << 32 }).await;
    assert_eq!(nothing.expect_err("it does not exist").code(), tonic::Code::NotFound);

    // Each node also compares the partitions that it leads in the background.
    let wait = Wait::start().every_ms(100);
    let all = || (0..3).map(|number| metric(&cluster.node(number), "stator_verify_compared_total"));
    while all().sum::<u64>() < compared as u64 + 1 + 3 {
        wait.again(format!("too few background comparisons: {:?}", all().collect::<Vec<_>>()))
            .await;
    }
    let different = |number| metric(&cluster.node(number), "stator_verify_different_total");
    assert_eq!((0..3).map(different).sum::<u64>(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_altered_replica_is_identified_and_its_data_does_not_spread() {
    // A background comparison could find the replica first, and a suspect never gets to lead.
    let mut cluster = Cluster::start(3, |config| config.scrub_rate = ByteSize::mib(0)).await;
    cluster.create_table(TABLE).await;
    for n in 0..40 {
        put(&cluster.node(0), TABLE, &n.to_string(), "sound").await;
    }
    cluster.wait_equal().await;
    // Alter the preferred leader. It leads again after its restart, so reads and writes would use
    // the wrong data.
    let mut client = client(&cluster, 0).await;
    let group = groups(&mut client).await[0];
    let preferred = partition(&mut client, group).await.replicas[0].node_id;
    let at = usize::try_from(preferred).expect("small") - 1;
    cluster.crash(at).await;
    // The altered item has a valid checksum, so only a comparison can detect it.
    change(&cluster, at, TABLE, "17", |key, value| {
        let stored = StoredItem::open(&value, key).expect("an item");
        let mut item: Item = stored.item.decode().expect("an item");
        item.insert("value".into(), AttributeValue::from("forged"));
        StoredItem { item: EncodedItem::encode(&item), ..stored }.seal(key)
    });
    cluster.restart(at).await;
    cluster.wait_ready().await;
    let other = (at + 1) % 3;
    let mut client = self::client(&cluster, other).await;
    let wait = Wait::start().every_ms(50);
    while partition(&mut client, group).await.leader_node_id != Some(preferred) {
        wait.again("the preferred leader did not take over").await;
    }

    let stop = Arc::new(AtomicBool::new(false));
    let writer = write(&cluster, &stop);
    let deadline = Instant::now() + TEST_TIMEOUT;
    let report = loop {
        let report = verify(&mut client, group).await;
        // Two checksums have no majority.
        let has_all = report.replicas.iter().all(|it| it.sum.is_some());
        if report.verdict() == Verdict::Different && has_all {
            break report;
        }
        assert!(report.verdict() != Verdict::Equal && Instant::now() < deadline, "{report:?}");
    };
    let suspects = |report: &v1::VerifyPartitionResponse| -> Vec<u64> {
        let suspects = report.replicas.iter().filter(|replica| replica.suspect);
        suspects.map(|replica| replica.node_id).collect()
    };
    assert_eq!(suspects(&report), [preferred], "{report:?}");
    stop.store(true, Ordering::Relaxed);
    writer.await.expect("writes go on");

    for number in 0..3 {
        let value = get(&cluster.node(number), TABLE, "17").await;
        assert_eq!(value.as_deref(), Some("sound"), "asked node {}", number + 1);
    }

    // `DescribeCluster` reports the suspect replica, which gives up leadership although it is the
    // preferred leader.
    let wait = Wait::start().every_ms(50);
    loop {
        let partition = partition(&mut client, group).await;
        let suspects = partition.replicas.iter().map(|replica| (replica.node_id, replica.suspect));
        let suspects: Vec<_> = suspects.filter(|(_, suspect)| *suspect).collect();
        let leader = partition.leader_node_id;
        let is_elsewhere = leader.is_some_and(|leader| leader != preferred);
        if partition.differs_at > 0 && suspects == [(preferred, true)] && is_elsewhere {
            break;
        }
        wait.again(format!("{partition:?}")).await;
    }
    // The replica stays suspect while one of the two correct replicas is down.
    let third = 3 - at - other;
    cluster.crash(third).await;
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let report = verify(&mut client, group).await;
        if report.verdict() == Verdict::Different
            && report.replicas.iter().any(|it| it.sum.is_none())
        {
            assert_eq!(suspects(&report), [preferred], "{report:?}");
            break;
        }
        assert!(Instant::now() < deadline, "{report:?}");
    }
    cluster.restart(third).await;
    cluster.wait_ready().await;
    // Overwriting the item makes the replicas equal, which clears the alarm.
    put(&cluster.node(other), TABLE, "17", "new").await;
    let deadline = Instant::now() + TEST_TIMEOUT;
    while verify(&mut client, group).await.verdict() != Verdict::Equal {
        assert!(Instant::now() < deadline, "it is not equal again");
    }
    assert_eq!(partition(&mut client, group).await.differs_at, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_with_a_damaged_item_is_suspect_and_keeps_running() {
    let mut cluster = Cluster::start(3, |config| config.table_partitions = 1).await;
    cluster.create_table(TABLE).await;
    for n in 0..40 {
        put(&cluster.node(0), TABLE, &n.to_string(), "sound").await;
    }
    cluster.wait_equal().await;
    cluster.crash(2).await;
    damage(&cluster, 2, TABLE, "17");
    cluster.restart(2).await;
    cluster.wait_ready().await;
    let mut client = client(&cluster, 0).await;
    let group = groups(&mut client).await[0];
    let deadline = Instant::now() + TEST_TIMEOUT;
    let mut wait_for_verdict = async |verdict| loop {
        let report = verify(&mut client, group).await;
        if report.verdict() == verdict {
            let suspects = report.replicas.iter().filter(|replica| replica.suspect);
            break suspects.map(|replica| replica.node_id).collect::<Vec<_>>();
        }
        assert!(Instant::now() < deadline, "{report:?}");
    };
    assert_eq!(wait_for_verdict(Verdict::Different).await, [3]);
    let node = cluster.node(2);
    assert_eq!(node.unready().iter().filter(|why| why.contains("has stopped")).count(), 0);
    assert_eq!(get(&node, TABLE, "17").await.as_deref(), Some("sound"), "another one answers");
    put(&node, TABLE, "17", "new").await;
    assert_eq!(wait_for_verdict(Verdict::Equal).await, [0; 0]);
}
