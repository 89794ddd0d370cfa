//! Which routes the cache keeps, and when.

use stator_model::api::{
    ConditionCheck, DeleteItem, GetItem, PutItem, TransactGetItems, TransactWriteItems, UpdateItem,
};
use stator_model::schema::{KeyAttribute, KeyType};
use stator_model::{AttributeValue, EncodedItem, Item};
use stator_proto::v1::{NodeEndpoint, PartitionRoute};

use super::*;

fn schema() -> KeySchema {
    let partition = KeyAttribute { name: "p".to_owned(), key_type: KeyType::N };
    KeySchema::new(partition, None)
}

fn routes(generation: u64, leaders: &[u64]) -> DescribeRoutesResponse {
    let border = |i: usize| ((i as u128) << 64) / leaders.len() as u128;
    let partition = |(i, &leader): (usize, &u64)| PartitionRoute {
        group: i as u64,
        first_hash: border(i) as u64,
        last_hash: (border(i + 1) - 1) as u64,
        leader_node_id: Some(leader),
        replica_node_ids: vec![1, 2, 3, 99],
    };
    let node = |node_id| NodeEndpoint {
        node_id,
        endpoint: format!("http://node-{node_id}:1"),
        zone: String::new(),
    };
    DescribeRoutesResponse {
        table_id: 7,
        key_schema: Some(schema().into()),
        hash_name: HASH_NAME.to_owned(),
        generation,
        nodes: (1..=3).map(node).collect(),
        // Reverse the partitions, to test that the cache accepts them in any order.
        partitions: leaders.iter().enumerate().map(partition).rev().collect(),
    }
}

fn put(number: i32) -> Request {
    let item = Item::from([
        ("p".to_owned(), AttributeValue::from(number)),
        ("other".to_owned(), AttributeValue::from("text")),
    ]);
    let item = EncodedItem::encode(&item);
    PutItem { table_name: "t".to_owned(), item, ..PutItem::default() }.into()
}

fn cache(generation: u64, leaders: &[u64]) -> RouteCache {
    let cache = RouteCache::default();
    cache.install("t", routes(generation, leaders)).unwrap();
    cache
}

fn hash(number: i32) -> u64 {
    hash64(&partition_prefix(&schema(), &[AttributeValue::from(number)]).unwrap())
}

fn endpoint(node: u64) -> String {
    format!("http://node-{node}:1")
}

#[test]
fn every_key_has_the_leader_of_its_range_first_and_every_replica_once() {
    let leaders = [1, 2, 3, 1];
    let cache = cache(1, &leaders);
    for number in 0..200 {
        let request = put(number);
        let preference = cache.preference(&request);
        let leader = endpoint(leaders[(hash(number) >> 62) as usize]);
        assert!(preference.leads(&leader));
        assert_eq!(*preference.endpoints()[0], leader);
        let mut all: Vec<_> = preference.endpoints().iter().map(ToString::to_string).collect();
        all.sort();
        assert_eq!(all, [1, 2, 3].map(endpoint), "node 99 has no endpoint");
    }
}

#[test]
fn a_transaction_goes_to_the_leader_of_its_first_item() {
    let leaders = [1, 2, 3, 1];
    let cache = cache(1, &leaders);
    let key = |number: i32| Item::from([("p".to_owned(), number.into())]);
    let table = || "t".to_owned();
    let get = |table_name, key| GetItem { table_name, key, ..GetItem::default() };
    for number in 0..20 {
        let item = EncodedItem::encode(&key(number));
        let firsts: [TransactAction; 4] = [
            PutItem { table_name: table(), item, ..PutItem::default() }.into(),
            UpdateItem { table_name: table(), key: key(number), ..UpdateItem::default() }.into(),
            DeleteItem { table_name: table(), key: key(number), ..DeleteItem::default() }.into(),
            ConditionCheck::new("t", key(number), "").into(),
        ];
        let second = ConditionCheck::new("other", key(-1), "");
        let writes =
            firsts.map(|first| TransactWriteItems::new(vec![first, second.clone().into()]));
        let read = TransactGetItems::new(vec![get(table(), key(number)), get(table(), key(-1))]);
        let leader = endpoint(leaders[(hash(number) >> 62) as usize]);
        for request in writes.map(Request::from).iter().chain([&read.into()]) {
            assert!(cache.preference(request).leads(&leader), "{request:?}");
        }
    }
    assert!(cache.preference(&TransactWriteItems::default().into()).endpoints().is_empty());
}

#[test]
fn range_bounds_are_inclusive() {
    let cache = cache(1, &[1, 2]);
    let routes = cache.routes("t").unwrap();
    let leader = |hash| routes.partition(hash).unwrap().leader.as_ref().unwrap().to_string();
    let middle = 1 << 63;
    assert_eq!([0, middle - 1].map(leader), [endpoint(1), endpoint(1)]);
    assert_eq!([middle, u64::MAX].map(leader), [endpoint(2), endpoint(2)]);
}

#[test]
fn a_gap_has_no_leader() {
    let mut gaps = routes(1, &[1, 2, 3, 1]);
    gaps.partitions.retain(|partition| matches!(partition.group, 1 | 2));
    let cache = RouteCache::default();
    cache.install("t", gaps).unwrap();
    let routes = cache.routes("t").unwrap();
    let known = [0, 1, 2, 3].map(|quarter: u64| routes.partition(quarter << 62).is_some());
    assert_eq!(known, [false, true, true, false]);
}

#[test]
fn a_request_without_a_valid_key_goes_to_any_node() {
    let cache = cache(1, &[1]);
    let broken = EncodedItem::from_bytes(bytes::Bytes::from_static(b"\xff"));
    let requests: [Request; 3] = [
        PutItem { table_name: "t".to_owned(), item: broken, ..PutItem::default() }.into(),
        GetItem { table_name: "t".to_owned(), ..GetItem::default() }.into(),
        Query { table_name: "t".to_owned(), ..Query::default() }.into(),
    ];
    for request in requests {
        let preference = cache.preference(&request);
        assert_eq!(preference.table_name(), Some("t"));
        assert!(preference.endpoints().is_empty());
    }
}

#[test]
fn invalid_routes_are_not_stored() {
    let cache = RouteCache::default();
    let other_hash = DescribeRoutesResponse { hash_name: "crc".to_owned(), ..routes(1, &[1]) };
    let no_schema = DescribeRoutesResponse { key_schema: None, ..routes(1, &[1]) };
    for response in [other_hash, no_schema] {
        assert!(cache.install("t", response).is_err());
        assert!(!cache.knows("t"));
    }
}

#[test]
fn older_routes_do_not_replace_newer_ones_of_the_same_table() {
    let cache = cache(5, &[1]);
    cache.install("t", routes(4, &[2])).unwrap();
    assert!(cache.preference(&put(1)).leads(&endpoint(1)));
    cache.install("t", routes(5, &[2])).unwrap();
    assert!(cache.preference(&put(1)).leads(&endpoint(2)));
    let recreated = DescribeRoutesResponse { table_id: 8, ..routes(1, &[3]) };
    cache.install("t", recreated).unwrap();
    assert!(cache.preference(&put(1)).leads(&endpoint(3)));
}

#[test]
fn a_hint_is_used_only_if_it_fits() {
    let hint = RouteHint {
        table_id: 7,
        generation: 5,
        first_hash: 0,
        last_hash: u64::MAX,
        leader_endpoint: "http://new:1".to_owned(),
    };
    let misfits = [
        RouteHint { table_id: 8, ..hint.clone() },
        RouteHint { generation: 4, ..hint.clone() },
        RouteHint { last_hash: 9, ..hint.clone() },
        RouteHint { first_hash: 9, ..hint.clone() },
    ];
    for misfit in misfits {
        let cache = cache(5, &[1]);
        assert!(!cache.update_leader("t", &misfit), "{misfit:?}");
        assert!(cache.preference(&put(1)).leads(&endpoint(1)));
    }
    let cache = cache(5, &[1]);
    assert!(cache.update_leader("t", &hint));
    let request = put(1);
    let preference = cache.preference(&request);
    assert!(preference.leads("http://new:1"));
    assert_eq!(preference.endpoints().len(), 4, "a leader need not be among the replicas");
    assert!(!cache.update_leader("unknown", &hint));
}

#[test]
fn a_removed_leader_remains_a_replica() {
    let cache = cache(1, &[1, 1]);
    let request = put(1);
    let preference = cache.preference(&request);
    cache.remove_leader("t", &preference, &endpoint(2));
    assert!(cache.preference(&put(1)).leads(&endpoint(1)), "the removal was for another node");
    cache.remove_leader("t", &preference, &endpoint(1));
    let after = cache.preference(&request);
    assert!(!after.leads(&endpoint(1)));
    assert_eq!(after.endpoints().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn one_refresh_at_a_time_and_not_too_often() {
    let cache = RouteCache::default();
    assert!(cache.begin_refresh("t"));
    assert!(!cache.begin_refresh("t"), "a refresh is in progress");
    assert!(cache.begin_refresh("other"));
    cache.end_refresh("t");
    assert!(!cache.begin_refresh("t"), "the last refresh is too recent");
    tokio::time::advance(REFRESH_PAUSE).await;
    assert!(cache.begin_refresh("t"));
}
