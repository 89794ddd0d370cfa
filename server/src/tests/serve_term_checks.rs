//! Tests of `serve::term_checks` that need a whole cluster.

use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_proto::peer::v1::ReplicaTerm;
use stator_replicas::Replica;
use stator_replicas::comparison::Compared;
use stator_replicas::mailbox::mailbox;
use stator_replicas::reads::Freshness;
use stator_server_base::runtime::run_blocking;
use stator_server_data::context::Target;
use stator_server_data::routing::Attempt;
use stator_storage::partition::read::ReadError;
use stator_test_support::wait::Wait;

use crate::node::Node;
use crate::testing::start_cluster;

/// Too short to ask another node.
const SHORT: Duration = Duration::from_millis(20);
const ENOUGH: Duration = Duration::from_millis(400);

/// Whether a node serves a strong read of the catalog although its host never answers.
async fn serves_without_host(node: &Node, sender: ReplicaTerm, time: Duration) -> bool {
    let real = node.inner.resources.replicas.get(CATALOG_GROUP).expect("it should exist");
    let (host, _inbox) = mailbox(16);
    let replica = Replica {
        spec: real.spec.clone(),
        view: real.view.clone(),
        data: real.data.clone(),
        host,
        compared: Compared::default(),
        deferred: Default::default(),
        calls: Default::default(),
        feeds: Default::default(),
        locks: real.locks.clone(),
    };
    let mut cx = node.inner.service.background_context(time);
    cx.target = Some(Target { group: CATALOG_GROUP, needs_leader: false, sender });
    let read = || async { Ok::<_, ReadError>(()) };
    let attempt = node.inner.service.read_here(&replica, Freshness::Strong, &cx, read).await;
    matches!(attempt, Attempt::Done(Ok(())))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_strong_read_needs_the_term_of_a_second_voter_and_no_host() {
    let directory = tempfile::tempdir().expect("a directory");
    let nodes = start_cluster(directory.path()).await;
    let wait = Wait::start();
    loop {
        let at = nodes.iter().position(|it| it.inner.service.leads_catalog()).unwrap_or(0);
        let (leader, follower) = (&nodes[at], &nodes[(at + 1) % 3]);
        let (none, vote) = (ReplicaTerm::default(), follower.inner.router.own_term(CATALOG_GROUP));
        let later = ReplicaTerm { term: vote.term + 1000, ..vote };
        assert!(!serves_without_host(leader, none, SHORT).await, "a lease must not count");
        assert!(!serves_without_host(leader, later, ENOUGH).await, "it may have been replaced");
        if serves_without_host(leader, vote, SHORT).await
            && serves_without_host(leader, none, ENOUGH).await
        {
            break;
        }
        wait.again("the leader was not confirmed".to_owned()).await;
    }
    // Joining threads would block the runtime.
    run_blocking(move || drop(nodes)).await.expect("dropped");
}
