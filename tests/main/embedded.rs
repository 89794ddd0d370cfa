//! End-to-end tests of the embedded database.
use stator::{AttributeValue, KeyType};

#[tokio::test(flavor = "multi_thread")]
async fn items_are_there_after_the_directory_is_reopened() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("data");
    {
        let database = stator::open(&path).await.expect("opens");
        let client = database.client();
        client
            .create_table()
            .table_name("music")
            .partition_key("artist", KeyType::S)
            .send()
            .await
            .expect("created");
        client.wait_until_active("music").await.expect("active");
        for n in 0..100 {
            client
                .put_item()
                .table_name("music")
                .item("artist", AttributeValue::from(format!("a{n}")))
                .item("n", AttributeValue::from(n))
                .send()
                .await
                .expect("put");
        }
        drop(client);
        assert!(database.close().await, "no client keeps it open");
    }
    let database = stator::open(&path).await.expect("opens again");
    let client = database.client();
    for n in 0..100 {
        let found = client
            .get_item()
            .table_name("music")
            .key("artist", AttributeValue::from(format!("a{n}")))
            .send()
            .await
            .expect("read");
        assert_eq!(
            found.item.as_ref().and_then(|item| item.get("n")),
            Some(&AttributeValue::from(n))
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remaining_client_keeps_the_database_open() {
    let database = stator::in_memory().await.expect("opens");
    let client = database.client();
    assert!(!database.close().await);
    client.list_tables().send().await.expect("it is open");
}

#[test]
fn a_program_without_tokio_can_write_and_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("data");
    let key = || AttributeValue::from("Acme");
    {
        let database = stator::blocking::open(&path).expect("opens");
        let client = database.client();
        let create = client.create_table().table_name("music").partition_key("artist", KeyType::S);
        database.wait(create.send()).expect("created");
        database.wait(client.wait_until_active("music")).expect("active");
        let put = client.put_item().table_name("music").item("artist", key());
        database.wait(put.send()).expect("put");
        let other = client.put_item().table_name("music").item("artist", "Zenith");
        database.wait(client.transact_write_items().put(other).send()).expect("committed");
        drop(client);
        assert!(database.close(), "no client keeps it open");
    }
    let database = stator::blocking::open(&path).expect("opens again");
    let get = database.client().get_item().table_name("music").key("artist", key());
    assert!(database.wait(get.send()).expect("read").item.is_some());
    let get = database.client().get_item().table_name("music").key("artist", "Zenith");
    let read = database.wait(database.client().transact_get_items().get(get).send());
    assert!(read.expect("read").items[0].is_some());
    assert!(stator::blocking::open(&path).is_err(), "the directory is locked");
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_reads_do_not_block_other_reads() {
    let database = stator::in_memory().await.expect("opens");
    let client = database.client();
    let create = client.create_table().table_name("music").partition_key("artist", KeyType::S);
    create.send().await.expect("created");
    client.wait_until_active("music").await.expect("active");
    let scan = || Box::pin(client.scan().table_name("music").send());
    scan().await.expect("the table is known");
    // More reads than there are threads for them, each polled only once.
    let mut paused: Vec<_> = (0..64).map(|_| scan()).collect();
    paused.retain_mut(|scan| futures::FutureExt::now_or_never(scan).is_none());
    scan().await.expect("a thread is free");
    futures::future::try_join_all(paused).await.expect("the paused reads continue");
}
