//! Tests of `serve::local` that need a whole node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::Event;
use stator_model::error::{Applied, Retry};
use stator_model::{ErrorKind, Result};
use stator_replicas::comparison::Compared;
use stator_replicas::mailbox::{Inbox, mailbox};
use stator_replicas::reads::Freshness;
use stator_replicas::{HostEvent, Replica};
use stator_server_base::config::NodeConfig;
use stator_server_base::runtime::run_blocking;
use stator_server_control::parts::NodeParts;
use stator_server_data::routing::Attempt;
use stator_server_data::serve::local::{APPLY_TIMEOUT, FINISH_LINGER};
use stator_server_data::throttling::{LOGS_FULL, RETRY_AFTER};
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::machine::AppliedMark;
use stator_storage::partition::read::ReadError;
use stator_storage::partition::{PartitionApplier, PartitionRequest, initialise};

use crate::node::Node;
use crate::testing::{TERM, new_table, spec, start_cluster};

async fn node() -> Node {
    Node::embedded(NodeConfig::default(), true).await.expect("a node in memory")
}

/// A copy of the catalog's replica whose host never answers: it has no lease, and its reads are
/// never confirmed.
fn silenced(node: &NodeParts) -> (Replica, Inbox<HostEvent>) {
    let real = node.resources.replicas.get(CATALOG_GROUP).expect("it should exist");
    let (host, inbox) = mailbox(16);
    let (spec, data) = (real.spec.clone(), real.data.clone());
    let (view, compared) = (Arc::default(), Compared::default());
    (
        Replica {
            spec,
            view,
            data,
            host,
            compared,
            deferred: Default::default(),
            calls: Default::default(),
            feeds: Default::default(),
            locks: Arc::default(),
        },
        inbox,
    )
}

async fn read(node: &NodeParts, replica: &Replica, time: Duration) -> Result<u32> {
    let cx = node.service.background_context(time);
    let read = || async { Ok::<_, ReadError>(7) };
    match node.service.read_here(replica, Freshness::Strong, &cx, read).await {
        Attempt::Done(result) => result,
        _ => panic!("the read should not be redirected"),
    }
}

#[tokio::test]
async fn a_finish_waits_for_the_next_event_of_its_replica_and_is_never_left_behind() {
    let node = node().await;
    let (replica, inbox) = silenced(&node.inner);
    let (service, cx) = (&node.inner.service, node.inner.service.background_context(LONG));
    let ask = |may_linger, deadline_ns| {
        let event = move |token| Event::Read { group: CATALOG_GROUP, deadline_ns, token };
        Box::pin(service.ask_host(&replica, &cx, may_linger, event))
    };
    let arrived = || {
        let number =
            |event| if let Event::Read { deadline_ns, .. } = event { deadline_ns } else { 0 };
        inbox.take_if(|_| true).into_iter().map(number).collect::<Vec<_>>()
    };
    let (mut finish, mut write, mut cancelled) = (ask(true, 1), ask(false, 2), ask(true, 3));
    assert!(futures::poll!(&mut finish).is_pending());
    assert_eq!(arrived(), [0; 0]);
    assert!(futures::poll!(&mut write).is_pending());
    assert_eq!(arrived(), [1, 2]);

    assert!(futures::poll!(&mut cancelled).is_pending());
    drop(cancelled);
    assert_eq!(arrived(), [3]);

    let mut alone = ask(true, 4);
    assert!(futures::poll!(&mut alone).is_pending());
    tokio::time::sleep(2 * FINISH_LINGER).await;
    assert!(futures::poll!(&mut alone).is_pending());
    assert_eq!(arrived(), [4]);
}

/// A timeout that no passing test reaches.
const LONG: Duration = Duration::from_secs(600);

#[tokio::test]
async fn a_read_blocked_by_a_full_disk_is_refused_before_its_deadline() {
    let node = node().await;
    let (replica, _inbox) = silenced(&node.inner);
    node.inner.resources.disk_space.note_waited_for(true);
    let refused = tokio::time::timeout(LONG / 10, read(&node.inner, &replica, LONG)).await;
    let error =
        refused.expect("the read should fail before its deadline").expect_err("not confirmed");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert_eq!(error.applied(), Applied::No);
    assert_eq!(error.retry(), Retry::After(RETRY_AFTER));
    assert!(error.message().contains("cannot be read until space is free"), "{error}");
}

#[tokio::test]
async fn a_read_that_waits_is_refused_when_the_disk_fills_up_meanwhile() {
    let node = node().await;
    let (replica, mut inbox) = silenced(&node.inner);
    let room = node.inner.resources.disk_space.clone();
    let filled = async {
        // The read is waiting once the host has received its event.
        let mut asked = Vec::new();
        while asked.is_empty() {
            inbox.drain(&mut asked, Some(Duration::ZERO));
            tokio::task::yield_now().await;
        }
        room.note_waited_for(true);
        // Dropping these events would end the read.
        asked
    };
    let both = async { tokio::join!(read(&node.inner, &replica, LONG), filled) };
    let (refused, _) = tokio::time::timeout(LONG / 10, both).await.expect("it should end in time");
    assert_eq!(refused.expect_err("not confirmed").kind(), ErrorKind::Unavailable);
}

#[tokio::test]
async fn a_read_is_refused_for_a_full_disk_only() {
    let node = node().await;
    let (replica, _inbox) = silenced(&node.inner);
    let error = read(&node.inner, &replica, 3 * APPLY_TIMEOUT).await.expect_err("not confirmed");
    assert_eq!(
        error.kind(),
        ErrorKind::DeadlineExceeded,
        "with free space, the read should time out"
    );
}

#[tokio::test]
async fn other_reads_go_on() {
    let node = node().await;
    node.inner.resources.disk_space.note_waited_for(true);
    let replica = node.inner.resources.replicas.get(CATALOG_GROUP).expect("it should exist");
    assert_eq!(read(&node.inner, &replica, LONG).await.expect("nothing is missing"), 7);
}

#[tokio::test]
async fn a_write_with_an_unknown_outcome_is_counted() {
    let node = node().await;
    let (replica, mut inbox) = silenced(&node.inner);
    let count = || {
        let text = node.inner.metrics.encode();
        let line = text.lines().find_map(|line| line.strip_prefix("stator_raft_uncertain_total "));
        line.and_then(|count| count.parse::<u64>().ok())
    };
    assert_eq!(count(), Some(0));
    for (begins, uncertain) in [(false, 0), (true, 1)] {
        let cx = node.inner.service.background_context(LONG);
        let written =
            node.inner.service.write_here(&replica, PartitionRequest::Writes(Vec::new()), &cx);
        let dropped = async {
            let mut asked = Vec::new();
            while asked.is_empty() {
                inbox.drain(&mut asked, Some(Duration::ZERO));
                tokio::task::yield_now().await;
            }
            if begins && let Some(Event::Submit { token, .. }) = asked.first() {
                assert!(token.claim.take(), "the host should claim the request");
            }
        };
        let (written, ()) = tokio::join!(written, dropped);
        match written {
            Attempt::Done(Err(error)) => assert_eq!(error.applied(), Applied::Unknown),
            Attempt::NotHere(None) => assert!(!begins),
            _ => panic!("nobody answered"),
        }
        assert_eq!(count(), Some(uncertain));
    }
}

/// A copy of the catalog's replica whose data is controlled by the test's own applier.
fn applied_by(node: &NodeParts) -> (Replica, PartitionApplier) {
    let engine = Arc::new(MemoryEngine::new());
    let mark = AppliedMark::new(10, TERM, vec![1]);
    initialise(engine.as_ref(), &spec(1), Some(&mark)).expect("begun");
    let applier = PartitionApplier::open(engine, spec(1)).expect("opens");
    let real = node.resources.replicas.get(CATALOG_GROUP).expect("it should exist");
    let data = applier.data_generation();
    let (spec, view, host) = (real.spec.clone(), real.view.clone(), real.host.clone());
    (
        Replica {
            spec,
            view,
            data,
            host,
            compared: Compared::default(),
            deferred: Default::default(),
            calls: Default::default(),
            feeds: Default::default(),
            locks: Arc::default(),
        },
        applier,
    )
}

/// Reads, and runs a callback during each read of the engine. Returns the result and the number of
/// engine reads.
async fn read_while<F: Future<Output = ()> + Send>(
    node: &NodeParts,
    replica: &Replica,
    freshness: Freshness,
    meanwhile: impl Fn(usize) -> F + Send + Sync,
) -> (Attempt<usize>, usize) {
    let (cx, count) = (node.service.background_context(LONG), AtomicUsize::new(0));
    let read = || {
        let this = count.fetch_add(1, Ordering::SeqCst) + 1;
        let done = meanwhile(this);
        async move {
            done.await;
            Ok::<_, ReadError>(this)
        }
    };
    let attempt = node.service.read_here(replica, freshness, &cx, read).await;
    (attempt, count.into_inner())
}

const FRESHNESSES: [Freshness; 2] = [Freshness::Strong, Freshness::Eventual];

#[tokio::test]
async fn a_read_is_discarded_if_the_data_was_replaced_meanwhile() {
    let node = node().await;
    let replica = node.inner.resources.replicas.get(CATALOG_GROUP).expect("it should exist");
    for freshness in FRESHNESSES {
        let read = read_while(&node.inner, &replica, freshness, async |this| {
            if this == 1 {
                replica.view.replace_data(0);
                replica.view.data_restored();
            }
        });
        let (attempt, _) = read.await;
        assert!(matches!(attempt, Attempt::Done(Ok(2))), "{freshness:?}: it is read again");
    }
}

#[tokio::test]
async fn a_read_is_discarded_if_the_range_was_closed_meanwhile() {
    let node = node().await;
    let (replica, applier) = applied_by(&node.inner);
    for freshness in FRESHNESSES {
        let read = read_while(&node.inner, &replica, freshness, async |this| {
            if this == 1 {
                applier.suspend_reads();
                applier.resume_reads().expect("nothing was lost");
            }
        });
        assert!(matches!(read.await.0, Attempt::Done(Ok(2))), "{freshness:?}: it is read again");
        let read = read_while(&node.inner, &replica, freshness, async |_| applier.suspend_reads());
        let (attempt, count) = read.await;
        assert!(matches!(attempt, Attempt::NotHere(_)), "{freshness:?}: it stays closed");
        assert_eq!(count, 1);
        applier.resume_reads().expect("nothing was lost");
    }
}

#[tokio::test]
async fn a_read_moves_to_another_node_if_the_data_keeps_being_replaced() {
    let node = node().await;
    let replica = node.inner.resources.replicas.get(CATALOG_GROUP).expect("it should exist");
    for freshness in FRESHNESSES {
        let read = read_while(&node.inner, &replica, freshness, async |_| {
            replica.view.replace_data(0);
            replica.view.data_restored();
        });
        let (attempt, count) = read.await;
        assert!(matches!(attempt, Attempt::NotHere(_)), "{freshness:?}");
        assert_eq!(count, usize::from(stator_replicas::reads::READ_ATTEMPTS));
    }
}

#[tokio::test]
async fn a_strong_read_is_discarded_if_the_lease_ended_meanwhile() {
    let node = node().await;
    let replica = node.inner.resources.replicas.get(CATALOG_GROUP).expect("it should exist");
    let has_lease = || replica.view.begin(node.inner.clock.monotonic_ns()).is_some();
    while !has_lease() {
        tokio::task::yield_now().await;
    }
    let read = read_while(&node.inner, &replica, Freshness::Strong, async |_| {
        let reason = "injected failure".to_owned();
        replica.host.push(Event::Stop { group: CATALOG_GROUP, reason });
        while has_lease() {
            tokio::task::yield_now().await;
        }
    });
    let (attempt, count) =
        tokio::time::timeout(LONG / 10, read).await.expect("it should end in time");
    assert!(matches!(attempt, Attempt::NotHere(_)), "nobody leads any more");
    assert_eq!(count, 1);
}

#[tokio::test]
async fn local_catalog_reads_are_validated_too() {
    let node = node().await;
    let (replica, applier) = applied_by(&node.inner);
    assert_eq!(replica.read(|| Some(7)), Some(7));
    let replaced = replica.read(|| {
        replica.view.replace_data(0);
        replica.view.data_restored();
        Some(7)
    });
    assert_eq!(replaced, None);
    let closed = replica.read(|| {
        applier.suspend_reads();
        applier.resume_reads().expect("nothing was lost");
        Some(7)
    });
    assert_eq!(closed, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_catalog_is_not_written_while_most_logs_are_full() {
    let directory = tempfile::tempdir().expect("a directory");
    let nodes = start_cluster(directory.path()).await;
    let create = async |node: &Node, n: u32| {
        let request = new_table(&format!("table-{n}"));
        node.call(&request.into(), "test".into(), Some(LONG / 10)).await.map(|_| ())
    };
    // The followers only report full logs, and still accept entries. Choose them once, because the
    // leader may change later.
    let followers = loop {
        let followers: Vec<_> =
            nodes.iter().filter(|node| !node.inner.service.leads_catalog()).collect();
        if followers.len() == 2 {
            break followers;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    followers.iter().for_each(|node| node.inner.resources.disk_space.note_log_full(true));
    let mut n = 0;
    let refused = tokio::time::timeout(LONG / 10, async {
        loop {
            n += 1;
            if let Err(error) = create(&nodes[0], n).await {
                return error;
            }
        }
    });
    let error = refused.await.expect("the leader should learn of the full logs");
    assert_eq!((error.kind(), error.applied()), (ErrorKind::Throttling, Applied::No), "{error}");
    assert_eq!(error.message(), LOGS_FULL);
    assert_eq!(error.retry(), Retry::After(RETRY_AFTER));
    followers.iter().for_each(|node| node.inner.resources.disk_space.note_log_full(false));
    let taken = tokio::time::timeout(LONG / 10, async {
        while create(&nodes[0], n).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    taken.await.expect("there is room again");
    // Joining threads would block the runtime.
    run_blocking(move || drop(nodes)).await.expect("dropped");
}

/// Each request in flight stores and moves its future, so the state of pages and batches must be
/// boxed.
#[tokio::test]
async fn the_future_of_a_single_item_request_is_small() {
    let node = node().await;
    let cx = node.inner.service.background_context(LONG);
    let request = stator_model::api::GetItem::default().into();
    let bytes = size_of_val(&node.entry.answer(&request, 0, &cx));
    assert!(bytes <= 1024, "{bytes} bytes");
}
