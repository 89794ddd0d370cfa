//! Probes, and the writes that are repeated. A fake node says that it remembers no calls.

use stator_proto::metadata::ATTEMPT;

use super::*;
use crate::Failover;

fn client(transport: GrpcTransport) -> Client {
    Client::builder(transport).timeout(PATIENCE).build()
}

/// An endpoint that accepts connections and never answers, while its listener lives.
async fn frozen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    (listener, endpoint)
}

/// The request id and the number of each attempt that a node has received.
fn attempts(node: &Fake) -> Vec<(Option<String>, Option<String>)> {
    let named = |(_, metadata): (Request, tonic::metadata::MetadataMap)| {
        let text = |name: &str| metadata.get(name).map(|it| it.to_str().unwrap().to_owned());
        (text(REQUEST_ID), text(ATTEMPT))
    };
    node.take_calls().into_iter().map(named).collect()
}

#[tokio::test]
async fn no_write_is_sent_to_a_frozen_first_endpoint() {
    let ((_listener, frozen), node) = (frozen().await, Fake::start().await);
    let change = UpdateTable { table_name: "t".to_owned(), ..UpdateTable::default() };
    client(transport(&[&frozen, &node.endpoint])).execute(change).await.unwrap();
    assert_eq!(node.take_calls().len(), 1);
}

#[tokio::test]
async fn a_write_to_a_node_that_has_frozen_is_repeated_on_another_one() {
    let ((_listener, frozen), node) = (frozen().await, Fake::start().await);
    let transport = transport(&[&frozen, &node.endpoint]);
    transport.shared.nodes.assume_probed(true);
    client(transport).execute(put("a")).await.unwrap();
    assert_eq!(attempts(&node)[0].1.as_deref(), Some("2"));
}

#[tokio::test]
async fn attempts_share_their_id_and_stay_in_their_region() {
    let (one, two, other) = (Fake::start().await, Fake::start().await, Fake::start().await);
    let eu = transport(&[&one.endpoint, &two.endpoint]);
    eu.shared.nodes.assume_probed(true);
    let us = client(transport(&[&other.endpoint]));
    let failover = Failover::builder("eu", client(eu)).region("us", us).delay(Duration::ZERO);
    one.then(Reply::Refuse(Error::uncertain("lost"), None));
    failover.build().client().execute(put("a")).await.unwrap();
    let (first, second) = (attempts(&one).remove(0), attempts(&two).remove(0));
    assert_eq!((first.1.as_deref(), second.1.as_deref()), (Some("1"), Some("2")));
    assert!(first.0.is_some() && first.0 == second.0 && other.take_calls().is_empty());
}

#[tokio::test]
async fn a_write_is_repeated_only_if_both_nodes_remember_calls() {
    for has_remembered in [false, true] {
        let node = Fake::start().await;
        let transport = transport(&[&node.endpoint]);
        transport.shared.nodes.assume_probed(has_remembered);
        node.then(Reply::Refuse(Error::uncertain("lost"), None));
        // The failure causes a new probe.
        let retry = crate::RetryPolicy::default().with_attempts_max(2);
        let client = Client::builder(transport).retry(retry).timeout(PATIENCE).build();
        assert!(client.execute(put("a")).await.unwrap_err().is_uncertain());
        assert_eq!(node.take_calls().len(), 1);
    }
}

#[tokio::test]
async fn a_slow_write_on_a_node_that_runs_is_not_abandoned() {
    let (one, two) = (Fake::start().await, Fake::start().await);
    let transport = transport(&[&one.endpoint, &two.endpoint]);
    transport.shared.nodes.assume_probed(true);
    one.then(Reply::Silence);
    let client = client(transport);
    let waited = time::timeout(Duration::from_secs(3), client.execute(put("a"))).await;
    assert!(waited.is_err() && two.take_calls().is_empty());
}
