//! The transport sends each request to the leader of its partition, and follows changes.

use super::*;

#[tokio::test]
async fn requests_go_straight_to_the_leader() {
    let (one, two, transport) = two_nodes().await;
    let mut by_node = [0, 0];
    for i in 0..40 {
        let name = format!("item {i}");
        let query = Query {
            table_name: "t".to_owned(),
            key_condition_expression: "p = :p".to_owned(),
            expression_attribute_values: [(":p".to_owned(), name.as_str().into())].into(),
            consistent_read: Some(true),
            ..Query::default()
        };
        let update =
            UpdateItem { table_name: "t".to_owned(), key: key(&name), ..UpdateItem::default() };
        let delete =
            DeleteItem { table_name: "t".to_owned(), key: key(&name), ..DeleteItem::default() };
        let scan = Scan {
            table_name: "t".to_owned(),
            exclusive_start_key: Some(key(&name)),
            consistent_read: Some(true),
            ..Scan::default()
        };
        let requests: [Request; 6] = [
            put(&name).into(),
            get(&name, true).into(),
            update.into(),
            delete.into(),
            query.into(),
            scan.into(),
        ];
        for request in requests {
            call(&transport, request).await.unwrap();
        }
        let low = usize::from(is_low(&name));
        assert_eq!(one.take_calls().len(), 6 * low, "{name}");
        assert_eq!(two.take_calls().len(), 6 * (1 - low), "{name}");
        by_node[low] += 1;
    }
    assert!(by_node.iter().all(|&count| count > 5), "the keys do not spread: {by_node:?}");
}

#[tokio::test]
async fn eventually_consistent_reads_are_distributed_over_replicas() {
    let (one, two, transport) = two_nodes().await;
    for _ in 0..10 {
        call(&transport, get("a", false)).await.unwrap();
    }
    assert_eq!((one.take_calls().len(), two.take_calls().len()), (5, 5));
}

#[tokio::test]
async fn batches_go_to_any_node() {
    let (one, two, transport) = two_nodes().await;
    for _ in 0..10 {
        call(&transport, BatchWriteItem::default()).await.unwrap();
    }
    assert_eq!((one.take_calls().len(), two.take_calls().len()), (5, 5));
}

#[tokio::test]
async fn routes_are_requested_in_the_background_after_the_first_request() {
    let (one, two) = (Fake::start().await, Fake::start().await);
    let response = routes(&one.endpoint, &two.endpoint, 1);
    one.set_routes(response);
    let transport = transport(&[&one.endpoint]);
    call(&transport, put("a")).await.unwrap();
    until(|| transport.shared.routes.knows("t")).await;
    let (_, high) = low_and_high();
    call(&transport, put(&high)).await.unwrap();
    assert_eq!(two.take_calls().len(), 1, "the node was discovered from the routes");
    assert_eq!(one.route_requests() + two.route_requests(), 1);
}

#[tokio::test]
async fn clients_behind_proxies_do_not_request_routes() {
    let node = Fake::start().await;
    node.set_routes(routes(&node.endpoint, &node.endpoint, 1));
    let builder = GrpcTransport::builder().endpoint(&node.endpoint).direct(false);
    let transport = builder.build().unwrap();
    call(&transport, put("a")).await.unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert_eq!(node.route_requests(), 0);
}

#[tokio::test]
async fn an_unreachable_leader_is_skipped() {
    let (one, _, transport) = two_nodes().await;
    let dead = unreachable().await;
    transport.shared.routes.install("t", routes(&one.endpoint, &dead, 2)).unwrap();
    let (_, high) = low_and_high();
    for _ in 0..3 {
        call(&transport, put(&high)).await.unwrap();
    }
    assert_eq!(one.take_calls().len(), 3, "the request goes to another replica");
}

#[tokio::test]
async fn a_node_that_lost_a_write_is_avoided() {
    let (one, two, transport) = two_nodes().await;
    let (low, _) = low_and_high();
    one.then(Reply::Refuse(Error::uncertain("another node did not answer"), None));
    call(&transport, put(&low)).await.unwrap_err();
    call(&transport, put(&low)).await.unwrap();
    assert_eq!((one.take_calls().len(), two.take_calls().len()), (1, 1));
}

#[tokio::test]
async fn a_hint_updates_the_route_without_a_request() {
    let (one, two, transport) = two_nodes().await;
    let (low, _) = low_and_high();
    let moved = v1::RouteHint {
        table_id: 7,
        generation: 1,
        first_hash: 0,
        last_hash: MIDDLE - 1,
        leader_endpoint: two.endpoint.clone(),
    };
    let error = Error::new(ErrorKind::Unavailable, "the leader moved");
    one.then(Reply::Refuse(error, Some(moved)));
    let requests_before = one.route_requests() + two.route_requests();
    let client = Client::new(transport.clone());
    client.put_item().table_name("t").item("p", low.as_str()).send().await.unwrap();
    client.put_item().table_name("t").item("p", low.as_str()).send().await.unwrap();
    assert_eq!((one.take_calls().len(), two.take_calls().len()), (1, 2));
    assert_eq!(one.route_requests() + two.route_requests(), requests_before);
}

#[tokio::test]
async fn a_former_leader_is_removed_and_routes_are_refreshed() {
    let (one, two, transport) = two_nodes().await;
    let (low, _) = low_and_high();
    for node in [&one, &two] {
        node.set_routes(routes(&two.endpoint, &one.endpoint, 2));
    }
    one.then(Reply::Refuse(Error::new(ErrorKind::Unavailable, "not the leader"), None));
    call(&transport, put(&low)).await.unwrap_err();
    assert_eq!(one.take_calls().len(), 1);
    until(|| transport.shared.routes.preference(&put(&low).into()).leads(&two.endpoint)).await;
    call(&transport, put(&low)).await.unwrap();
    assert_eq!((one.take_calls().len(), two.take_calls().len()), (0, 1));
}

#[tokio::test]
async fn a_forwarded_answer_refreshes_the_routes() {
    let (one, two, transport) = two_nodes().await;
    let (low, _) = low_and_high();
    for node in [&one, &two] {
        node.set_routes(routes(&two.endpoint, &one.endpoint, 2));
    }
    one.then(Reply::Forward);
    call(&transport, put(&low)).await.unwrap();
    until(|| transport.shared.routes.preference(&put(&low).into()).leads(&two.endpoint)).await;
}

#[tokio::test]
async fn routes_of_a_deleted_table_are_removed() {
    let (one, _, transport) = two_nodes().await;
    let (low, _) = low_and_high();
    one.then(Reply::Refuse(Error::new(ErrorKind::ResourceNotFound, "gone"), None));
    call(&transport, put(&low)).await.unwrap_err();
    assert!(!transport.shared.routes.knows("t"));
}
