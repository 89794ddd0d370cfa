//! An operator sees a vector index without memory, gives it more, and lowers its effort. Its
//! graph then serves a search with a filter, after deletions.

use stator::{AttributeValue, GrpcTransport, KeyType};
use stator_model::vector::{DistanceFunction, VectorIndex};
use stator_server::config::ByteSize;
use stator_test_support::wait::{Wait, until};

use crate::splits::{client_with, start, steady};

/// Enough for a graph, but so few that the default effort searches exactly.
const ITEMS: u64 = 1100;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_budget_and_the_effort_change_while_a_node_serves() {
    let cluster = start(1, steady).await;
    let transport = GrpcTransport::builder().endpoints(cluster.endpoints()).build().expect("valid");
    let (node, client) = (cluster.node(0), client_with(transport.clone()));
    node.set_vector_memory(ByteSize::new(1));
    let index = VectorIndex::new("near", "v", 2, DistanceFunction::Euclidean)
        .filtered_by("shop", KeyType::N);
    let create = client.create_table().table_name("points").partition_key("id", KeyType::N);
    create.vector_index(index).send().await.expect("created");
    client.wait_until_indexed("points", "near").await.expect("active");
    for first in (0..ITEMS).step_by(100) {
        let mut transaction = client.transact_write_items();
        for id in first..first + 100 {
            let point = AttributeValue::L(vec![(id / 32).into(), (id % 32).into()]);
            let put = client.put_item().table_name("points").item("id", id).item("v", point);
            transaction = transaction.put(put.item("shop", id % 4));
        }
        transaction.send().await.expect("written");
    }
    let await_over_budget = async |wanted: Option<u64>| {
        let wait = Wait::start().every_ms(50);
        loop {
            let mut nodes = transport.describe_cluster().await.expect("described").nodes;
            let reported = nodes.remove(0).health.unwrap_or_default().vectors_over_budget;
            if reported.get("points:near").copied() == wanted {
                break;
            }
            wait.again(format!("{reported:?} instead of {wanted:?}")).await;
        }
    };
    let searches_by = |method: &str| -> u64 {
        let name = format!("stator_vector_searches_total{{method=\"{method}\"}} ");
        let metrics = node.metrics().encode();
        metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).expect(&name)
    };
    let has_searched_by = async |method: &str| {
        let search = client.search_vectors().table_name("points").index_name("near");
        let found = search.search_vector([3.0_f32, 4.0]).send().await.expect("searched").results;
        assert_eq!((found.len(), found[0].score), (10, 0.0), "{found:?}");
        searches_by(method) > 0
    };

    await_over_budget(Some(ITEMS)).await;
    assert!(has_searched_by("scan").await && !has_searched_by("exact").await);
    node.set_vector_memory(ByteSize::mib(64));
    await_over_budget(None).await;
    assert!(has_searched_by("exact").await && !has_searched_by("graph").await);

    let tag = |effort: &str| {
        let tags = [("stator:search-effort".to_owned(), effort.to_owned())];
        client.tag_resource().table_name("points").tags(tags.into()).send()
    };
    tag("fast").await.expect_err("not a number");
    tag("20").await.expect("tagged");
    until("a search of the graph", async || has_searched_by("graph").await).await;

    let mut transaction = client.transact_write_items();
    for id in 96..112_u64 {
        transaction = transaction.delete(client.delete_item().table_name("points").key("id", id));
    }
    transaction.send().await.expect("deleted");
    let search = client.search_vectors().table_name("points").index_name("near").top_k(3);
    let search = search.search_vector([3.3_f32, 4.1]).search_condition_expression("shop <> :s");
    let (search, wait) = (search.expression_attribute_values(":s", 0_u64), Wait::start());
    loop {
        let before = searches_by("graph");
        let found = search.clone().send().await.expect("searched").results;
        let ids: Vec<u64> = found.iter().filter_map(|it| it.item["id"].as_n()?.to_u64()).collect();
        // Nearer points have x = 3 and are deleted, or have y = 4 and are in shop 0.
        if ids == [4 * 32 + 5, 4 * 32 + 3, 2 * 32 + 5] && searches_by("graph") > before {
            break;
        }
        wait.again(format!("{ids:?} after {before} searches of the graph")).await;
    }
}
