//! A client outlives the nodes that it started with.

use super::*;

/// Returns a transport whose only configured node is gone, and whose routes name these nodes.
async fn without_first_node(low: &str, high: &str) -> GrpcTransport {
    let transport = transport(&[&unreachable().await]);
    transport.shared.install_routes("t", routes(low, high, 1)).unwrap();
    transport
}

#[tokio::test]
async fn learned_nodes_serve_requests_without_a_route() {
    let node = Fake::start().await;
    let transport = without_first_node(&node.endpoint, &node.endpoint).await;
    call(&transport, ListTables::default()).await.unwrap();
    call(&transport, GetItem { table_name: "other".to_owned(), ..get("a", true) }).await.unwrap();
    assert_eq!(transport.describe_cluster().await.unwrap().cluster_id, "c");
}

#[tokio::test]
async fn an_unreachable_leader_makes_the_client_learn_new_nodes_and_forget_old_ones() {
    let (gone, stays, new) = (unreachable().await, Fake::start().await, Fake::start().await);
    stays.set_routes(routes(&new.endpoint, &stays.endpoint, 1));
    let transport = without_first_node(&gone, &stays.endpoint).await;
    call(&transport, put(&low_and_high().0)).await.unwrap();
    let knows = |endpoint: &str| {
        transport.shared.nodes.candidates(&[]).any(|node| node.endpoint() == endpoint)
    };
    until(|| knows(&new.endpoint) && !knows(&gone)).await;
}

#[tokio::test(start_paused = true)]
async fn old_routes_are_requested_again() {
    let transport = without_first_node("http://127.0.0.1:1", "http://127.0.0.1:2").await;
    assert!(transport.shared.routes.knows("t"));
    tokio::time::advance(Duration::from_secs(30)).await;
    assert!(!transport.shared.routes.knows("t"));
}
