//! Errors say whether a request may have been applied.

use std::time::Duration;

use stator::{Applied, ErrorKind, KeyType};

use super::deployments::Deployment;
use super::items::get;
use super::tables::assert_refused;

/// A request with a zero timeout fails at once, and the error says whether it may have been
/// applied.
pub(crate) async fn a_timeout_reports_whether_the_request_was_applied(deployment: Deployment) {
    let (client, table) = deployment.table(("id", KeyType::S), None).await;
    let read = client.get_item().table_name(&table).key("id", "a").timeout(Duration::ZERO);
    let error = read.send().await.expect_err("the timeout is zero");
    assert_eq!(error.kind(), ErrorKind::DeadlineExceeded, "{error}");
    assert_eq!(error.applied(), Applied::No);

    let put = client.put_item().table_name(&table).item("id", "a").timeout(Duration::ZERO);
    let error = put.send().await.expect_err("the timeout is zero");
    let late = matches!(error.kind(), ErrorKind::DeadlineExceeded | ErrorKind::Uncertain);
    assert!(late, "{error}");
    if error.applied() == Applied::No {
        assert_eq!(get(&client, &table, "a").await, None);
    }
    // With such short timeouts the outcome can vary, but the error must report it correctly.
    for micros in [50, 200, 500, 1_000, 2_000, 5_000] {
        let id = format!("{micros}");
        let put = client.put_item().table_name(&table).item("id", id.clone());
        let put = put.timeout(Duration::from_micros(micros)).send().await;
        match put {
            Ok(_) => assert!(get(&client, &table, &id).await.is_some(), "{micros} us"),
            Err(error) if error.applied() == Applied::No => {
                assert_eq!(error.kind(), ErrorKind::DeadlineExceeded, "{error}");
                assert_eq!(get(&client, &table, &id).await, None, "{micros} us: {error}");
            }
            Err(error) => {
                let kind = error.kind();
                let known = matches!(kind, ErrorKind::DeadlineExceeded | ErrorKind::Uncertain);
                assert!(known, "{error}");
            }
        }
    }
}

pub(crate) async fn requests_to_unknown_tables_are_refused(deployment: Deployment) {
    let client = deployment.client().await;
    let (kind, text) = (ErrorKind::ResourceNotFound, "Requested resource not found");
    assert_refused(client.put_item().table_name("absent").item("id", "a").send().await, kind, text);
    assert_refused(client.get_item().table_name("absent").key("id", "a").send().await, kind, text);
    let eventual = client.get_item().table_name("absent").key("id", "a").consistent_read(false);
    assert_refused(eventual.send().await, kind, text);
    assert_refused(client.scan().table_name("absent").send().await, kind, text);
    let query = client.query().table_name("absent").key_condition_expression("id = :id");
    assert_refused(query.expression_attribute_values(":id", "a").send().await, kind, text);
    let update = client.update_item().table_name("absent").key("id", "a");
    assert_refused(update.send().await, kind, text);
    let delete = client.delete_item().table_name("absent").key("id", "a");
    assert_refused(delete.send().await, kind, text);
    assert_refused(
        client.put_item().table_name("no").item("id", "a").send().await,
        ErrorKind::Validation,
        "1 validation error detected: Value 'no' at 'tableName' failed to satisfy constraint: Member must have length \
         greater than or equal to 3",
    );
    // The catalog's own table is hidden.
    assert_refused(client.scan().table_name("stator.catalog").send().await, kind, text);
}
