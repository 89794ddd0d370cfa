//! A client of the bank, with one call at a time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stator::request::transaction::TransactWriteItemsBuilder;
use stator::{CancellationCode, Client, Error, ErrorKind, Item};
use stator_sim::rng::Rng;
use stator_test_workload::callers::TABLE;

use super::Shared;
use super::ledger::{ACCOUNTS, Account, OPENING_BALANCE, Outcome, check_audit};

/// The start of the partition keys of receipts.
pub(super) const RECEIPTS: &str = "receipts-";

/// How often a teller sends an uncertain transfer. The client retries within each call, too.
const CALLS_MAX: usize = 3;

pub(super) struct Teller {
    pub(super) client: Client,
    pub(super) shared: Arc<Shared>,
    pub(super) rng: Rng,
}

fn key(id: String, part: String) -> Item {
    Item::from([("id".to_owned(), id.into()), ("part".to_owned(), part.into())])
}

pub(super) fn account_key(account: usize) -> Item {
    key(format!("account-{account}"), "account".to_owned())
}

fn receipt_key(transfer: usize) -> Item {
    key(format!("{RECEIPTS}{}", transfer % 16), transfer.to_string())
}

/// The value of a number attribute, or 0 if it is absent.
pub(super) fn number(item: &Item, name: &str) -> i64 {
    item.get(name).and_then(|value| value.as_n()?.to_i64()).unwrap_or(0)
}

/// Reads all accounts in one transaction.
pub(super) async fn read_accounts(client: &Client) -> stator::Result<Vec<Account>> {
    let get = |account| client.get_item().table_name(TABLE).set_key(account_key(account));
    let read = (0..ACCOUNTS).fold(client.transact_get_items(), |all, it| all.get(get(it)));
    let items = read.send().await?.items.into_iter().map(Option::unwrap_or_default);
    let account = |it| Account { balance: number(&it, "balance"), visits: number(&it, "visits") };
    Ok(items.map(account).collect())
}

fn lacks_money(error: &Error) -> bool {
    let mut reasons = error.cancellation_reasons().iter();
    reasons.any(|reason| reason.code == CancellationCode::ConditionalCheckFailed)
}

impl Teller {
    pub(super) async fn work(mut self) {
        while !self.shared.is_closed.load(Ordering::Relaxed) {
            match self.rng.below(10) {
                0 | 1 => self.audit().await,
                2 => self.visit().await,
                _ => self.transfer().await,
            }
            tokio::time::sleep(Duration::from_millis(self.rng.below(30))).await;
        }
    }

    async fn audit(&self) {
        match read_accounts(&self.client).await.map(|accounts| check_audit(&accounts)) {
            Ok(Ok(())) => self.shared.ledger().audits += 1,
            Ok(Err(why)) => self.report(why),
            Err(error) => _ = self.outcome_of(&error),
        }
    }

    async fn visit(&mut self) {
        let account = self.rng.index(ACCOUNTS);
        let update = self.client.update_item().table_name(TABLE).set_key(account_key(account));
        let update = update.update_expression("ADD visits :one");
        let written = update.expression_attribute_values(":one", 1).send().await;
        let outcome = written.map_or_else(|error| self.outcome_of(&error), |_| Outcome::Applied);
        self.shared.ledger().visits.push((account, outcome));
    }

    async fn transfer(&mut self) {
        let mut accounts: Vec<usize> = (0..ACCOUNTS).collect();
        self.rng.shuffle(&mut accounts);
        let payees = self.rng.between(1, 3) as usize;
        let mut amount = || self.rng.between(1, OPENING_BALANCE as u64 / 3) as i64;
        let mut moves: Vec<_> = accounts[..payees].iter().map(|it| (*it, amount())).collect();
        moves.push((accounts[payees], -moves.iter().map(|(_, amount)| amount).sum::<i64>()));
        self.rng.shuffle(&mut moves);
        let id = self.shared.ledger().begin_transfer(moves.clone());
        let request = self.request(id, &moves);

        let mut outcome = Outcome::Refused;
        for _ in 0..CALLS_MAX {
            outcome = match request.clone().send().await {
                Ok(_) => Outcome::Applied,
                // A refusal says nothing about an earlier call.
                Err(error) => self.outcome_of(&error).max(outcome),
            };
            if outcome != Outcome::Uncertain {
                break;
            }
        }
        self.shared.ledger().end_transfer(id, outcome);
        if outcome == Outcome::Applied && self.rng.chance(300) {
            self.confirm(id, request).await;
        }
    }

    fn request(&self, id: usize, moves: &[(usize, i64)]) -> TransactWriteItemsBuilder {
        let update = |key| self.client.update_item().table_name(TABLE).set_key(key);
        let mut request = self.client.transact_write_items();
        for &(account, amount) in moves {
            let add = update(account_key(account))
                .update_expression("ADD balance :amount")
                .condition_expression("balance >= :needed")
                .expression_attribute_values(":amount", amount)
                .expression_attribute_values(":needed", -amount);
            request = request.update(add);
        }
        let receipt = update(receipt_key(id))
            .update_expression("SET transfer = :id ADD applied :one")
            .expression_attribute_values(":id", id as i64)
            .expression_attribute_values(":one", 1);
        request.update(receipt).client_request_token(format!("transfer-{id}"))
    }

    /// Checks that a read finds an answered transfer at once, and that repeating it is not refused.
    async fn confirm(&self, id: usize, request: TransactWriteItemsBuilder) {
        match self.client.get_item().table_name(TABLE).set_key(receipt_key(id)).send().await {
            Ok(found) if found.item.is_none() => {
                self.report(format!("transfer {id} was answered, but a read misses its receipt"));
            }
            Ok(_) => {}
            Err(error) => _ = self.outcome_of(&error),
        }
        match request.send().await {
            Err(error) if lacks_money(&error) => {
                self.report(format!("transfer {id} was answered, and then cancelled: {error}"));
            }
            Err(error) => _ = self.outcome_of(&error),
            Ok(_) => {}
        }
    }

    /// Classifies an error, and reports it if neither a fault nor a lack of money explains it.
    fn outcome_of(&self, error: &Error) -> Outcome {
        if error.is_uncertain() {
            return Outcome::Uncertain;
        }
        let is_expected = |code| {
            use CancellationCode as Code;
            matches!(code, Code::None | Code::ConditionalCheckFailed | Code::TransactionConflict)
                || matches!(code, Code::ThrottlingError | Code::ProvisionedThroughputExceeded)
        };
        let reasons = error.cancellation_reasons();
        let is_explained = match error.kind() {
            ErrorKind::TransactionCanceled => reasons.iter().all(|it| is_expected(it.code)),
            ErrorKind::TransactionConflict => true,
            _ => error.is_unavailable() || error.is_throttled(),
        };
        if !is_explained {
            self.report(format!("a teller got the error {error:?} {reasons:?}"));
        }
        Outcome::Refused
    }

    fn report(&self, violation: String) {
        self.shared.ledger().violations.push(violation);
    }
}
