//! A program that uses what version 0.1.3 added to the client library and the embedded database.
//!
//! If it does not compile or fails, users' programs break, too: change the library, not this program.

use std::time::Duration;

use stator::api::{ExportFormat, TriggerOptions};
use stator::{
    Client, DistanceFunction, Failover, Fault, FaultKind, GlobalIndex, GrpcTransport, ItemCache,
    KeyType, LocalOptions, OpenOptions, RetryPolicy, StreamView, TriggerSettings, VectorIndex,
};

const PAUSE: Duration = Duration::from_millis(20);

/// Runs the parts that only need a client.
pub(crate) async fn run(client: &Client) -> stator::Result<()> {
    let create = client.create_table().table_name("products").partition_key("id", KeyType::N);
    let near = VectorIndex::new("near", "v", 2, DistanceFunction::Euclidean);
    let create = create.vector_index(near.filtered_by("price", KeyType::N));
    let create = create.global_index(GlobalIndex::new("by-price", "price", KeyType::N));
    create.stream(StreamView::KeysOnly).partitions(1).send().await?;
    client.wait_until_active("products").await?;
    client.wait_until_indexed("products", "by-price").await?;
    for id in 0..3_u8 {
        let product = Product { id, price: id % 2, v: [id, 1] };
        client
            .put_item()
            .table_name("products")
            .set_item(stator::to_item(&product)?)
            .send()
            .await?;
    }
    read_indexes(client).await?;
    change_options(client).await?;
    wrap(client).await?;
    build_requests(client);
    truncate(client).await
}

async fn truncate(client: &Client) -> stator::Result<()> {
    let create = client.create_table().table_name("carts").partition_key("id", KeyType::N);
    create.partitions(1).send().await?;
    client.wait_until_active("carts").await?;
    client.put_item().table_name("carts").item("id", 1).send().await?;
    client.truncate_table().table_name("carts").send().await?;
    client.wait_until_active("carts").await?;
    assert_eq!(client.scan().table_name("carts").consistent_read(true).send().await?.count, 0);
    Ok(())
}

#[derive(serde::Serialize)]
struct Product {
    id: u8,
    price: u8,
    v: [u8; 2],
}

async fn read_indexes(client: &Client) -> stator::Result<()> {
    let query = client.query().table_name("products").index_name("by-price").consistent_read(true);
    let query = query.key_condition_expression("price = :p").expression_attribute_values(":p", 0);
    assert_eq!(query.send().await?.count, 2);

    assert_eq!(client.vector_indexes("products").await?[0].index.dimensions, 2);
    client.wait_until_indexed("products", "near").await?;
    loop {
        let search = client.search_vectors().table_name("products").index_name("near");
        let search = search.search_vector([2.0, 1.0]).top_k(3);
        let search = search.search_condition_expression("price = :p");
        let found = search.expression_attribute_values(":p", 0).send().await?.results;
        if let [nearest, other] = &found[..] {
            assert!(nearest.item["id"] == 2.into() && nearest.score < other.score);
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn change_options(client: &Client) -> stator::Result<()> {
    let tags = [("team", "shop"), ("old", "")].map(|(key, value)| (key.into(), value.into()));
    client.tag_resource().table_name("products").tags(tags.into()).send().await?;
    client.untag_resource().table_name("products").tag_keys(vec!["old".into()]).send().await?;
    let tags = client.list_tags_of_resource().table_name("products").send().await?.tags;
    assert_eq!(Vec::from_iter(tags), [("team".to_owned(), "shop".to_owned())]);

    assert_eq!(client.describe_placement().table_name("products").send().await?.label, None);
    assert_eq!(client.describe_splits().table_name("products").send().await?.partitions, 1);

    let schedule = || client.update_backup_schedule().table_name("products");
    let daily = schedule().interval_ms(86_400_000).retention_ms(7 * 86_400_000);
    assert_eq!(daily.send().await?.interval_ms, Some(86_400_000));
    schedule().disables(true).send().await?;
    let schedule = client.describe_backup_schedule().table_name("products").send().await?;
    assert_eq!(schedule.interval_ms, None);
    Ok(())
}

async fn wrap(client: &Client) -> stator::Result<()> {
    let cache = ItemCache::builder("products", client.clone()).bytes_max(1 << 20);
    let cache = cache.age_max(Duration::from_secs(60)).start().await?;
    let get = cache.client().get_item().table_name("products").key("id", 1);
    assert!(get.consistent_read(false).send().await?.item.is_some());
    assert_eq!(cache.stats().hits, 0);
    cache.clear();

    let regions = Failover::builder("eu", client.clone()).region("us", client.clone());
    let regions = regions.delay(Duration::from_secs(60)).allow_stale_items(true).build();
    regions.move_to("us")?;
    assert_eq!(regions.current_region(), "us");
    let get = regions.client().get_item().table_name("products").key("id", 1);
    assert!(get.send().await?.item.is_some());
    Ok(())
}

/// These requests need a store or a cluster, so they only have to compile.
fn build_requests(client: &Client) {
    let _ = client.export_table_to_point_in_time().bucket("files").format(ExportFormat::Parquet);
    let _ = client.import_table(client.create_table()).bucket("files").csv_delimiter(";");
    let _ = client.restore_table_from_backup().allows_partial(true);
    let _ = client.split_table().index_name("by-price").partitions(2);
    let _ = client.update_placement().label("eu").leader_zone("a");
}

/// Runs the parts that need no other process.
pub(crate) async fn run_in_process() -> stator::Result<()> {
    let _: OpenOptions = OpenOptions::new().vector_memory_bytes(64 << 20);
    let database = stator::in_memory().await?;
    database.upgrade_format().await?;
    assert!(database.close().await);

    let mut triggers = TriggerSettings::default();
    triggers.trigger_hosts = Some(vec!["loopback".to_owned()]);
    let server = LocalOptions::new().trigger_settings(triggers).start().await?;
    let transport = GrpcTransport::builder().endpoint(server.endpoint());
    let transport = transport.connecting_max(Duration::from_secs(60)).build()?;
    let client = Client::builder(transport).retry(RetryPolicy::default());
    let client = client.timeout(Duration::from_secs(60)).build();
    let create = client.create_table().table_name("orders").partition_key("id", KeyType::N);
    create.stream(StreamView::KeysOnly).send().await?;
    client.put_item().table_name("orders").item("id", 1).send().await?;

    let mut options = TriggerOptions::default();
    (options.url, options.is_paused) = (Some("http://127.0.0.1:1".to_owned()), Some(true));
    let create = client.create_trigger().table_name("orders").trigger_name("ship");
    create.options(options).starts_at_oldest(true).send().await?;
    let triggers = client.list_triggers().table_name("orders").send().await?.triggers;
    assert_eq!((triggers[0].trigger_name.as_str(), triggers[0].abandoned), ("ship", 0));
    client.delete_trigger().table_name("orders").trigger_name("ship").send().await?;

    let fault = server.add_fault(Fault::new(FaultKind::Throttle).count(2))?;
    assert_eq!(server.faults()[0].id, fault);
    assert!(server.remove_fault(fault));
    assert_eq!(server.reset().await?, ["orders"]);
    assert_eq!(client.scan().table_name("orders").send().await?.count, 0);
    assert!(server.close().await);
    Ok(())
}
