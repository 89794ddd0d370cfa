//! A program that uses what version 0.1.2 added to the client library and the embedded database.
//!
//! If it does not compile or fails, users' programs break, too: change the library, not this program.

use std::time::Duration;

use stator::{AccessKey, Client, GrpcTransport, KeyType, LocalOptions, OpenOptions};
use stator_proto::v1::ExecuteStatementRequest;

/// Runs the parts that only need a client.
pub(crate) async fn run(client: &Client) -> stator::Result<()> {
    client.create_table().table_name("accounts").partition_key("id", KeyType::N).send().await?;
    transact(client).await?;
    back_up(client).await
}

async fn transact(client: &Client) -> stator::Result<()> {
    let put = |id: i64| client.put_item().table_name("accounts").item("id", id);
    let both = client.transact_write_items().put(put(1)).put(put(2));
    both.client_request_token("opening").return_item_collection_metrics(true).send().await?;

    let check = client.condition_check().table_name("accounts").key("id", 1);
    let check = check.condition_expression("attribute_not_exists(id)");
    let delete = client.delete_item().table_name("accounts").key("id", 2);
    let refused = client.transact_write_items().check(check.return_old_on_condition_failure(true));
    let error = refused.delete(delete).send().await.expect_err("the item exists");
    assert!(error.is_transaction_canceled() && !error.is_access_denied());
    assert_eq!(error.cancellation_item_as(0)?, Some(Account { id: 1 }));

    let get = |id: i64| client.get_item().table_name("accounts").key("id", id);
    let found = client.transact_get_items().get(get(2)).get(get(3)).send().await?;
    assert_eq!([found.item_as(0)?, found.item_as(1)?], [Some(Account { id: 2 }), None]);
    Ok(())
}

#[derive(Debug, PartialEq, serde::Deserialize)]
struct Account {
    id: i64,
}

async fn back_up(client: &Client) -> stator::Result<()> {
    let enable = client.update_continuous_backups().table_name("accounts").enabled(true);
    enable.recovery_days(7).send().await?;
    let recovery = client.describe_continuous_backups().table_name("accounts").send().await?;
    assert_eq!(recovery.recovery_days, Some(7));

    let mut backup =
        client.create_backup().table_name("accounts").backup_name("kept").send().await?;
    let arn = backup.backup_arn.clone();
    while !backup.is_available {
        assert_eq!(backup.failure, None);
        tokio::time::sleep(Duration::from_millis(20)).await;
        backup = client.describe_backup().backup_arn(&arn).send().await?;
    }
    assert_eq!(client.list_backups().table_name("accounts").send().await?.backups.len(), 1);
    client.verify_backup().backup_arn(&arn).position(0).send().await?;
    let restore = client.restore_table_from_backup().backup_arn(&arn);
    restore.target_table_name("old-accounts").send().await?;
    client.wait_until_active("old-accounts").await?;
    assert_eq!(client.scan().table_name("old-accounts").send().await?.count, 2);
    client.delete_backup().backup_arn(arn).send().await?;
    Ok(())
}

/// Runs the parts that need no other process.
pub(crate) async fn run_in_process() -> stator::Result<()> {
    let options = OpenOptions::new().backup_store("backups").backup_rate(1 << 20);
    let _: OpenOptions = options.backup_interval(Duration::from_secs(1));
    assert_eq!(AccessKey::new("STAKEXAMPLE", "secret")?.id(), "STAKEXAMPLE");

    let server = LocalOptions::new().allow_origin("*").rate(1000).start().await?;
    let create = server.client().create_table().table_name("notes");
    create.partition_key("id", KeyType::N).send().await?;
    let transport = GrpcTransport::builder().endpoint(server.endpoint()).build()?;
    let statement = "INSERT INTO notes VALUE {'id': 1}".to_owned();
    let insert = ExecuteStatementRequest { statement, ..Default::default() };
    transport.execute_statement(insert, Duration::from_secs(60)).await?;
    assert_eq!(server.client().scan().table_name("notes").send().await?.count, 1);
    assert!(server.close().await);
    Ok(())
}
