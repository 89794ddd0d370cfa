//! TransactWriteItems and TransactGetItems, on the node that the client has called.
//!
//! `check` checks the items against their tables, `run` sends them to their home, and `tokens`
//! notices tokens that are reused. This file turns the results into an answer.

mod check;
mod run;
mod tokens;

use std::collections::BTreeMap;

use stator_model::api::{
    GetItem, ItemCollectionMetrics, TransactAction, TransactGetItems, TransactGetItemsAnswer,
    TransactWriteItems, TransactWriteItemsAnswer,
};
use stator_model::capacity::Usage;
use stator_model::error::{Applied, CancellationReason, ErrorCode};
use stator_model::limits::TRANSACTION_BYTES_MAX;
use stator_model::read::PreparedGet;
use stator_model::{EncodedItem, Error, ErrorKind, Result};
use stator_replicas::transactions::{Results, Work};
use stator_server_base::clock::Clock as _;
use stator_storage::partition::evaluator::too_much_read;
use stator_storage::partition::transactions::{Action, Effect, Token};

use self::check::{Planned, sets_empty_index_key};
use self::run::Outcome;
pub(super) use self::tokens::RecentTokens;
use super::item::stored_size;
use crate::catalog::table::Table;
use crate::context::CallContext;
use crate::routing::other_answer;
use crate::serve::Service;

impl Service {
    /// Applies all actions, or none.
    pub async fn transact_write_items(
        &self,
        request: &TransactWriteItems,
        cx: &CallContext,
    ) -> Result<TransactWriteItemsAnswer> {
        let token = tokens::token_of(request, cx.capacity_level())?;
        let token = token.as_ref();
        let remember = |token| self.recent_tokens.remember(token, self.clock.monotonic_ns());
        let is_new = token.map(remember).transpose()?;
        let result = self.router.repeat(cx, || self.write_once(request, token, cx)).await;
        match (token, &result) {
            (Some(token), Ok(answer)) if !answer.is_replay => {
                self.recent_tokens.renew(token, self.clock.monotonic_ns());
            }
            (Some(token), Err(error)) if is_new == Some(true) && error.applied() == Applied::No => {
                self.recent_tokens.forget(token);
            }
            _ => {}
        }
        result
    }

    /// Returns `None` if a table has changed, and nothing was written.
    async fn write_once(
        &self,
        request: &TransactWriteItems,
        token: Option<&Token>,
        cx: &CallContext,
    ) -> Result<Option<TransactWriteItemsAnswer>> {
        let with_collections = request.return_item_collection_metrics;
        let prepare = |action: &TransactAction, table: &Table| {
            let action = Action::prepare(action, table.schema(), with_collections)?;
            Ok((action.write.key.clone(), Some(action)))
        };
        let mut items =
            self.plan(&request.actions, TransactAction::table_name, prepare, cx).await?;
        let begin =
            |item: &Planned<_>| self.index_waits.begin_write(&item.table, item.partition(), cx);
        let _pending: Vec<_> = items.iter().filter_map(begin).collect();
        let work = |items: &mut [Planned<Option<Action>>], positions: &[usize]| Work::Writes {
            actions: positions.iter().map(|at| request.actions[*at].clone()).collect(),
            prepared: positions.iter().map(|at| items[*at].prepared.take()).collect(),
            is_metered: cx.is_metered(),
            with_collections,
        };
        let outcome = match self.run_here(&mut items, token, cx).await? {
            Some(outcome) => outcome,
            // Boxed, because every transaction would carry and move this large future.
            None => Box::pin(self.run(&mut items, work, token.cloned(), cx)).await?,
        };
        if !matches!(&outcome, Outcome::Evaluated(results) if results.iter().any(Result::is_err)) {
            items.iter().for_each(|it| self.router.record_writes(it.group(), &[it.key.hash()], cx));
        }
        let effects = match outcome {
            Outcome::Evaluated(results) => {
                for ((action, item), result) in request.actions.iter().zip(&items).zip(&results) {
                    if let Err(error) = result
                        && error.code() == Some(ErrorCode::IndexKeyMismatch)
                        && sets_empty_index_key(action, &item.table)
                    {
                        return Err(error.clone());
                    }
                }
                effects_of(results)?
            }
            Outcome::Outdated => return Ok(None),
            Outcome::Replayed(units) => {
                self.metrics.recognized_retry();
                self.meter_replay(&items, units, cx).await;
                return Ok(Some(TransactWriteItemsAnswer::of_replay()));
            }
        };
        let mut collections: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (item, Effect { usage, metrics, .. }) in items.iter().zip(effects) {
            cx.add_usage(item.table_name(), || in_transaction(usage));
            let Some(metrics) = metrics else { continue };
            // Each collection is listed once, with the last size that was reported.
            let listed = collections.entry(item.table_name().to_owned()).or_default();
            listed.retain(|it: &ItemCollectionMetrics| {
                it.item_collection_key != metrics.item_collection_key
            });
            listed.push(metrics);
        }
        Ok(Some(TransactWriteItemsAnswer::new(collections)))
    }

    /// Charges a replay for reading its items, as DynamoDB does, with the `units` of the first call.
    /// A token covers `ReturnConsumedCapacity`, so that call was metered if this one reports capacity.
    /// Without units it reads the items, and one that cannot be read counts as missing.
    async fn meter_replay<P>(
        &self,
        items: &[Planned<P>],
        units: Option<Vec<u8>>,
        cx: &CallContext,
    ) {
        if let Some(units) = units {
            for (item, units) in items.iter().zip(units) {
                cx.add_usage(item.table_name(), || in_transaction(Usage::of_read_units(units)));
            }
            return;
        }
        for item in items.iter().filter(|_| cx.is_metered()) {
            let get = GetItem {
                table_name: item.table_name().to_owned(),
                key: item.key.to_attributes(item.table.schema()),
                consistent_read: true,
                ..GetItem::default()
            };
            let found = Box::pin(self.get_item(&get, &cx.unmetered())).await;
            let size = found.ok().and_then(|found| stored_size(&found.item?).ok());
            cx.add_usage(item.table_name(), || in_transaction(Usage::of_read(size, true)));
        }
    }

    /// Reads items at one point in time.
    pub async fn transact_get_items(
        &self,
        request: &TransactGetItems,
        cx: &CallContext,
    ) -> Result<TransactGetItemsAnswer> {
        self.router.repeat(cx, || self.read_once(request, cx)).await
    }

    /// Returns `None` if a table has changed.
    async fn read_once(
        &self,
        request: &TransactGetItems,
        cx: &CallContext,
    ) -> Result<Option<TransactGetItemsAnswer>> {
        let agreed_ms = self.time.agreed_ms();
        let prepare = |get: &GetItem, table: &Table| {
            let get =
                PreparedGet { hidden: table.hidden(agreed_ms), ..get.prepare(table.schema())? };
            Ok((get.key.clone(), get))
        };
        let mut items = self.plan(&request.gets, |get| &get.table_name, prepare, cx).await?;
        let work = |items: &mut [Planned<PreparedGet>], positions: &[usize]| {
            Work::Reads(positions.iter().map(|at| items[*at].key.bytes().clone()).collect())
        };
        // A read changes no item, whatever has become of it.
        let outcome = self.run(&mut items, work, None, cx).await.map_err(not_applied)?;
        let results = match outcome {
            Outcome::Evaluated(results) => results,
            Outcome::Outdated => return Ok(None),
            Outcome::Replayed(_) => return Err(other_answer()),
        };
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        if let Some(refusal) = errors.find(|error| error.kind() == ErrorKind::Validation) {
            return Err(refusal.clone());
        }
        let (mut found, mut bytes) = (Vec::new(), 0);
        for (item, effect) in items.iter().zip(effects_of(results)?) {
            if cx.is_metered() {
                let size = effect.item.as_ref().map(stored_size).transpose()?;
                cx.add_usage(item.table_name(), || in_transaction(Usage::of_read(size, true)));
            }
            let shown = item.prepared.answer_stored(effect.item)?.item;
            bytes += shown.as_ref().map_or(Ok(0), stored_size)?;
            if bytes > TRANSACTION_BYTES_MAX as u64 {
                return Err(too_much_read());
            }
            // The item holds a reservation, which a caller in this process must not keep.
            found.push(shown.map(|it| EncodedItem::from_bytes(it.as_bytes().to_vec().into())));
        }
        Ok(Some(TransactGetItemsAnswer::new(found)))
    }
}

/// Returns the effects of all actions, or the error of a cancelled transaction.
fn effects_of(results: Results) -> Result<Vec<Effect>> {
    if results.iter().all(Result::is_ok) {
        return results.into_iter().collect();
    }
    let reason = |result: Result<Effect>| result.err().map(CancellationReason::from);
    let reasons = results.into_iter().map(reason).map(Option::unwrap_or_default);
    Err(Error::transaction_canceled(reasons.collect()))
}

/// A transaction costs twice as much as single requests in the table, and the same in indexes.
fn in_transaction(usage: Usage) -> Usage {
    Usage { table: usage.table.saturating_mul(2), ..usage }
}

fn not_applied(error: Error) -> Error {
    if error.applied() == Applied::No {
        return error;
    }
    Error::new(ErrorKind::Unavailable, error.message()).with_applied(Applied::No)
}
