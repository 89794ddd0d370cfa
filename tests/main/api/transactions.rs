//! Transactions through the builders of the Rust client.

use serde::{Deserialize, Serialize};
use stator::request::item::UpdateItemBuilder;
use stator::{CancellationCode, Client, ErrorKind, KeyType, ReturnConsumedCapacity, to_item};

use super::Deployment;

/// Enough accounts to have some in each partition.
const ACCOUNTS: u32 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Account {
    id: u32,
    balance: i64,
}

/// A table of accounts.
struct Bank {
    client: Client,
    table: String,
}

impl Bank {
    /// Creates the table, and opens each account with a balance of 10.
    async fn open(deployment: Deployment) -> Self {
        let (client, table) = deployment.table(("id", KeyType::N), None).await;
        let mut open = client.transact_write_items();
        for id in 0..ACCOUNTS {
            let item = to_item(&Account { id, balance: 10 }).expect("an item");
            open = open.put(client.put_item().table_name(&table).set_item(item));
        }
        open.send().await.expect("opened");
        Self { client, table }
    }

    /// Adds to a balance, which must not become negative.
    fn add(&self, id: u32, amount: i64) -> UpdateItemBuilder {
        let update = self.client.update_item().table_name(&self.table).key("id", id);
        update
            .update_expression("ADD balance :amount")
            .condition_expression("balance >= :needed")
            .expression_attribute_values(":amount", amount)
            .expression_attribute_values(":needed", -amount)
    }

    /// Reads all balances in one transaction. A missing account has -1.
    async fn balances(&self) -> Vec<i64> {
        let get = |id| self.client.get_item().table_name(&self.table).key("id", id);
        let read = (0..ACCOUNTS).fold(self.client.transact_get_items(), |all, id| all.get(get(id)));
        let read = read.send().await.expect("read");
        let account = |at| read.item_as::<Account>(at).expect("an account");
        (0..read.items.len()).map(|at| account(at).map_or(-1, |it| it.balance)).collect()
    }
}

pub(crate) async fn all_kinds_of_actions_apply_across_tables(deployment: Deployment) {
    let (bank, other) = tokio::join!(Bank::open(deployment), Bank::open(deployment));
    let client = &bank.client;
    let check = client.condition_check().table_name(&bank.table).key("id", 3);
    let check = check.condition_expression("#b = :ten").expression_attribute_names("#b", "balance");
    let written = client
        .transact_write_items()
        .update(bank.add(0, -4))
        .update(other.add(0, 4))
        .put(client.put_item().table_name(&bank.table).item("id", 1).item("balance", 99))
        .delete(client.delete_item().table_name(&other.table).key("id", 2))
        .check(check.expression_attribute_values(":ten", 10))
        .return_consumed_capacity(ReturnConsumedCapacity::Total);
    let consumed = written.send().await.expect("committed").consumed_capacity;
    let of_other = consumed.iter().find(|it| it.table_name == other.table);
    assert_eq!((consumed.len(), of_other.map(|it| it.capacity_units)), (2, Some(4.0)));
    assert_eq!(bank.balances().await, [6, 99, 10, 10, 10, 10, 10, 10]);
    assert_eq!(other.balances().await, [14, 10, -1, 10, 10, 10, 10, 10]);
}

pub(crate) async fn a_cancellation_has_a_reason_for_each_action(deployment: Deployment) {
    use CancellationCode::{ConditionalCheckFailed, None as NoFailure};
    let bank = Bank::open(deployment).await;
    let check = bank.client.condition_check().table_name(&bank.table).key("id", 4);
    let check = check.condition_expression("attribute_not_exists(id)");
    let transaction = bank
        .client
        .transact_write_items()
        .update(bank.add(0, 33))
        .update(bank.add(1, -11).return_old_on_condition_failure(true))
        .update(bank.add(2, -22))
        .update(bank.add(3, 1).return_old_on_condition_failure(true))
        .check(check.return_old_on_condition_failure(true));
    let error = transaction.send().await.expect_err("cancelled");
    assert!(error.is_transaction_canceled() && !error.is_uncertain(), "{error}");
    let codes: Vec<_> = error.cancellation_reasons().iter().map(|reason| reason.code).collect();
    let failed = ConditionalCheckFailed;
    assert_eq!(codes, [NoFailure, failed, failed, NoFailure, failed]);
    let old = [0, 1, 2, 3, 4].map(|at| error.cancellation_item_as(at).expect("an account"));
    let account = |id| Some(Account { id, balance: 10 });
    assert_eq!(old, [None, account(1), None, None, account(4)]);
    assert_eq!(bank.balances().await, [10; 8]);
}

pub(crate) async fn a_token_applies_a_transaction_once(deployment: Deployment) {
    let bank = Bank::open(deployment).await;
    let transfer = |amount: i64| {
        let transaction = bank.client.transact_write_items().client_request_token(&bank.table);
        transaction.update(bank.add(0, -amount)).update(bank.add(1, amount)).send()
    };
    transfer(10).await.expect("committed");
    // The condition is false by now, but the token is found first.
    transfer(10).await.expect("repeated");
    let other = transfer(0).await.expect_err("another request");
    assert_eq!(other.kind(), ErrorKind::IdempotentParameterMismatch, "{other}");
    assert_eq!(bank.balances().await[..2], [0, 20]);
}

pub(crate) async fn reads_see_whole_transfers(deployment: Deployment) {
    let bank = &Bank::open(deployment).await;
    let transfers = futures::future::join_all((0..3).map(|from| async move {
        for to in 3..ACCOUNTS {
            let transfer = bank.client.transact_write_items().update(bank.add(from, -2));
            transfer.update(bank.add(to, 2)).send().await.expect("committed");
        }
    }));
    let audits = async {
        for _ in 0..10 {
            let balances = bank.balances().await;
            assert_eq!(balances.iter().sum::<i64>(), 80, "{balances:?}");
        }
    };
    tokio::join!(transfers, audits);
    assert_eq!(bank.balances().await, [0, 0, 0, 16, 16, 16, 16, 16]);
}
