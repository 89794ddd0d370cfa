//! When one node's address leads to another node of the cluster, that node does not answer in its
//! place.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use stator_proto::v1::Liveness;
use stator_test_support::wait::Wait;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::in_process::{Cluster, get, put};
use crate::server::membership::joining::describe_cluster;
use crate::server::tables::lifecycle::delete_table;

/// Forwards connections to another address, as if the address had been reassigned to another
/// machine.
struct Redirect {
    accepted: Arc<AtomicUsize>,
    task: JoinHandle<()>,
}

impl Redirect {
    async fn new(from: SocketAddr, to: SocketAddr) -> Self {
        let wait = Wait::start();
        let listener = loop {
            match TcpListener::bind(from).await {
                Ok(listener) => break listener,
                Err(error) => wait.again(format!("{from}: {error}")).await,
            }
        };
        let accepted = Arc::new(AtomicUsize::new(0));
        let count = accepted.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut inbound, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::Relaxed);
                connections.spawn(async move {
                    if let Ok(mut outbound) = TcpStream::connect(to).await {
                        let _ = tokio::io::copy_bidirectional(&mut inbound, &mut outbound).await;
                    }
                });
            }
        });
        Self { accepted, task }
    }

    /// Waits until `more` further connections have been accepted.
    async fn wait_for(&self, more: usize) {
        let wanted = self.accepted.load(Ordering::Relaxed) + more;
        let wait = Wait::start();
        while self.accepted.load(Ordering::Relaxed) < wanted {
            wait.again("no more connections arrive").await;
        }
    }

    async fn end(self) {
        self.task.abort();
        let _ = self.task.await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_answer_for_one_whose_address_it_has() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "first").await;
    cluster.wait_equal().await;
    cluster.crash(1).await;
    let [from, to] = [1, 2].map(|number| cluster.config(number).listen);
    let redirect = Redirect::new(from, to).await;
    redirect.wait_for(2).await;
    // Describing the cluster polls the crashed node's address. The node behind it must not report
    // its own replicas.
    for number in [0, 2, 0, 2] {
        let seen = describe_cluster(&cluster, number).await;
        assert_ne!(seen.nodes[1].liveness(), Liveness::Alive, "{seen:?}");
        assert_eq!((seen.nodes[1].node_id, seen.nodes[1].replicas), (2, 0), "{seen:?}");
    }
    // The two running nodes keep serving.
    put(&cluster.node(2), "music", "song", "second").await;
    assert_eq!(get(&cluster.node(0), "music", "song").await.as_deref(), Some("second"));

    // The running nodes remove the table's replicas. This must not count for the crashed node,
    // which has to remove its own after the restart.
    delete_table(&cluster, "music").await;
    redirect.wait_for(8).await;
    redirect.end().await;
    cluster.restart(1).await;
    cluster.wait_ready().await;
    let replicas = cluster.wait_equal().await;
    assert_eq!(replicas.len(), 1, "the catalog: {replicas:?}");
}
