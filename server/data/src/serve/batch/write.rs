//! BatchWriteItem.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use futures::future::join_all;
use stator_catalog::indexes::IndexRecord;
use stator_model::api::{
    BatchWriteItem, BatchWriteItemAnswer, GetItem, ItemCollectionMetrics, WriteRequest,
};
use stator_model::error::Applied;
use stator_model::limits::{PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX};
use stator_model::schema::{IndexStatus, KeySchema};
use stator_model::write::{Action, PreparedWrite, prepare_batch};
use stator_model::{Error, ErrorKind, Request, Result};
use stator_replicas::Replica;
use stator_replicas::reads::Freshness;
use stator_storage::partition::{PartitionOutcome, PartitionRequest, WriteError, WriteOutcome};

use super::{Share, is_temporary};
use crate::catalog::table::Table;
use crate::context::CallContext;
use crate::routing::{Attempt, PartitionCall, Retries, answer_of, other_answer};
use crate::serve::local::write_outcome;
use crate::serve::records::lookup::IfSilent;
use crate::serve::retries::retry_again;
use crate::serve::{Service, in_one_turn};

/// The result of writing one partition's part of a batch.
#[derive(Default)]
struct Written {
    /// The writes to return to the client as unprocessed.
    left: Vec<WriteRequest>,
    /// The metrics of the item collections, if the client asked for them.
    collections: Vec<ItemCollectionMetrics>,
}

/// The maximum size of an encoded key, which is counted for each delete. Escaping can double each
/// byte, and each of the two key parts has a 2-byte terminator.
pub(super) const KEY_BYTES_MAX: usize = 2 * (PARTITION_KEY_BYTES_MAX + SORT_KEY_BYTES_MAX) + 4;

impl Service {
    /// Puts and deletes items.
    pub async fn batch_write_item(
        &self,
        request: &BatchWriteItem,
        cx: &CallContext,
    ) -> Result<BatchWriteItemAnswer> {
        let mut answer = BatchWriteItemAnswer::default();
        let (mut failure, mut done) = (None, 0);
        // Tracks whether any write may have been applied. If so, an error that fails the whole
        // batch must report an unknown outcome.
        let mut none_applied = true;
        let for_all = |none_applied: bool, error: Error| match none_applied {
            true => error,
            false => error.with_applied(Applied::Unknown),
        };
        let mut waiting = Cow::Borrowed(&request.request_items);
        let mut retries = Retries::new(cx);
        while !waiting.is_empty() {
            let shares = async {
                retries.next_attempt(self.clock.as_ref()).await?;
                self.shares_to_write(&waiting, cx).await
            };
            let shares = match shares.await {
                Ok(shares) => shares,
                Err(error) if is_temporary(&error) => {
                    failure.get_or_insert(error);
                    for (name, writes) in waiting.into_owned() {
                        add_writes(&mut answer.unprocessed_items, name, writes);
                    }
                    break;
                }
                Err(error) => return Err(for_all(none_applied, error)),
            };
            let mut outdated = BTreeMap::new();
            let with_collections = request.return_item_collection_metrics;
            let writes =
                join_all(shares.iter().map(|share| {
                    self.write_share(share, &waiting[&share.name], with_collections, cx)
                }));
            let results = in_one_turn(self.router.bundled(writes)).await;
            none_applied &= results.iter().zip(&shares).all(|(result, share)| match result {
                Ok(written) => written.as_ref().is_none_or(|it| it.left.len() == share.part.len()),
                Err(error) => error.applied() == Applied::No,
            });
            for (share, result) in shares.into_iter().zip(results) {
                match result {
                    Ok(Some(Written { left, collections })) => {
                        done += share.part.len() - left.len();
                        add_collections(&mut answer, &share.name, collections);
                        add_writes(&mut answer.unprocessed_items, share.name, left);
                    }
                    Ok(None) => {
                        let writes = share.pick(&waiting[&share.name], 0);
                        add_writes(&mut outdated, share.name, writes);
                    }
                    // Writes that may have been applied are not returned as unprocessed.
                    Err(error) if is_temporary(&error) && error.applied() == Applied::No => {
                        failure.get_or_insert(error);
                        let writes = share.pick(&waiting[&share.name], 0);
                        add_writes(&mut answer.unprocessed_items, share.name, writes);
                    }
                    Err(error) => return Err(for_all(none_applied, error)),
                }
            }
            waiting = Cow::Owned(outdated);
        }
        match failure {
            Some(error) if done == 0 => Err(error),
            _ if cx.is_clients_retry() && !answer.unprocessed_items.is_empty() => {
                Err(retry_again())
            }
            // The unprocessed writes do not fit into the answer. Writing all of them again does no
            // harm.
            _ if unprocessed_bytes(&answer) > cx.answer_bytes_max() => {
                let what = "Some writes of the batch were not done, and are too large for the answer: send the whole batch again";
                Err(Error::new(ErrorKind::Throttling, what).with_applied(Applied::Unknown))
            }
            _ => Ok(answer),
        }
    }

    /// Divides a batch by partition.
    async fn shares_to_write(
        &self,
        request_items: &BTreeMap<String, Vec<WriteRequest>>,
        cx: &CallContext,
    ) -> Result<Vec<Share<Vec<PreparedWrite>>>> {
        let mut shares = Vec::new();
        for (name, writes) in request_items {
            let prepare = |schema: &KeySchema| prepare_batch(writes, schema);
            let (table, prepared) = self.records.prepare_for_schema(name, cx, prepare).await?;
            if cx.target.is_none() && self.check_indexes(name, &table, &prepared, cx).await.is_err()
            {
                let current =
                    self.records.current_table(table.clone(), IfSilent::UseKnown, cx).await?;
                self.check_indexes(name, &current, &prepared, cx).await?;
            }
            let writes = prepared.into_iter().map(|it| (it.key.hash(), it));
            shares.extend(Share::divide(name, &table, writes, |part| part));
        }
        Ok(shares)
    }

    /// Validates a batch's puts against the table's global indexes before anything is written. The
    /// partitions check each item too, but by then the batch may be partly written.
    async fn check_indexes(
        &self,
        name: &str,
        table: &Table,
        writes: &[PreparedWrite],
        cx: &CallContext,
    ) -> Result<()> {
        let indexes = table.record.settings.indexes.iter();
        let indexes = indexes.filter(|index| index.status != IndexStatus::Deleting);
        for IndexRecord { index, .. } in indexes {
            for write in writes {
                let Action::Put(item) = &write.action else { continue };
                if index.check_write(&write.key, None, item).is_ok() {
                    continue;
                }
                // An invalid index key may be accepted if the stored item already had it before the
                // index was created. Read that item and check again.
                let read = GetItem {
                    table_name: name.to_owned(),
                    key: write.key.to_attributes(table.schema()),
                    consistent_read: true,
                    ..GetItem::default()
                };
                let old = Box::pin(self.get_item(&read, &cx.unmetered())).await?.item;
                let checked = index.check_write(&write.key, old.as_ref(), item);
                checked.map_err(|error| table.name_first_index(error))?;
            }
        }
        Ok(())
    }

    /// Writes one partition's share of a batch. With `with_collections`, also returns the metrics
    /// of the items' collections. `None` if the table has changed meanwhile: nothing was written
    /// then. `all` has the batch's writes to the table.
    async fn write_share(
        &self,
        share: &Share<Vec<PreparedWrite>>,
        all: &[WriteRequest],
        with_collections: bool,
        cx: &CallContext,
    ) -> Result<Option<Written>> {
        let name = &share.name;
        let _pending = self.index_waits.begin_write(&share.table, share.index, cx);
        let serve = |replica: Arc<Replica>, ()| async move {
            let written = self.write_share_here(&replica, share, all, with_collections, cx).await;
            written.then(|written| Ok(Some(written)))
        };
        let call = PartitionCall {
            freshness: Freshness::Strong,
            prefers_leader: false,
            serve,
            request: || {
                Request::from(BatchWriteItem {
                    request_items: [(name.clone(), share.pick(all, 0))].into(),
                    return_item_collection_metrics: with_collections,
                })
            },
            answer: |answer| {
                let mut answer = answer_of::<BatchWriteItem>(answer)?;
                let left = answer.unprocessed_items.remove(name).unwrap_or_default();
                let collections = answer.item_collection_metrics.remove(name);
                Ok(Some(Written { left, collections: collections.unwrap_or_default() }))
            },
            if_outdated: || Some(None),
        };
        let written = self.router.route(cx, || ready(Ok(share.located(()))), call).await?;
        self.router.record_writes(share.group(), &share.hashes, cx);
        Ok(written)
    }

    /// Writes one partition's part of a batch on this node, in pieces that each fit into a log
    /// entry.
    async fn write_share_here(
        &self,
        replica: &Replica,
        share: &Share<Vec<PreparedWrite>>,
        all: &[WriteRequest],
        with_collections: bool,
        cx: &CallContext,
    ) -> Attempt<Written> {
        let Share { name, part: writes, .. } = share;
        let bytes_max = self.config.entry_bytes_max();
        let (mut written, mut rest) = (Written::default(), &writes[..]);
        while !rest.is_empty() {
            let is_first = rest.len() == writes.len();
            let piece = &rest[..piece_len(rest, bytes_max)];
            let mut prepared = piece.to_vec();
            prepared
                .iter_mut()
                .for_each(|write| write.return_item_collection_metrics = with_collections);
            let request = PartitionRequest::Writes(prepared);
            let outcome = self.write_items_here(replica, name, request, cx).await;
            let mut taken = piece.len();
            let done = outcome.and_then(|outcome| match outcome {
                PartitionOutcome::Writes(mut outcomes) => {
                    // Writes that did not fit into the entry go into the next one. A write that
                    // does not fit into its own entry is refused.
                    let has_room = |outcome: &WriteOutcome| *outcome != Err(WriteError::NoRoom);
                    taken = outcomes.iter().take_while(|it| has_room(it)).count().max(1);
                    outcomes.truncate(taken);
                    all_done(outcomes)
                }
                _ => Attempt::Done(Err(other_answer())),
            });
            match done {
                Attempt::Done(Ok(collections)) => written.collections.extend(collections),
                Attempt::Done(Err(error)) if error.applied() == Applied::Unknown => {
                    return Attempt::Done(Err(error));
                }
                refused if is_first => return refused.then(|_| Ok(Written::default())),
                // The first pieces were written. The client sends the others again.
                _ => {
                    written.left = share.pick(all, writes.len() - rest.len());
                    break;
                }
            }
            rest = &rest[taken..];
        }
        Attempt::Done(Ok(written))
    }
}

/// The size of the unprocessed writes.
fn unprocessed_bytes(answer: &BatchWriteItemAnswer) -> usize {
    let writes = answer.unprocessed_items.values().flatten();
    writes.map(write_bytes).sum()
}

/// Appends `writes` to the entry of table `name` in `to`.
fn add_writes(
    to: &mut BTreeMap<String, Vec<WriteRequest>>,
    name: String,
    writes: Vec<WriteRequest>,
) {
    if !writes.is_empty() {
        to.entry(name).or_default().extend(writes);
    }
}

/// Adds item collection metrics to the answer, replacing earlier metrics of the same collection.
fn add_collections(to: &mut BatchWriteItemAnswer, name: &str, new: Vec<ItemCollectionMetrics>) {
    if new.is_empty() {
        return;
    }
    let known = to.item_collection_metrics.entry(name.to_owned()).or_default();
    for metrics in new {
        known.retain(|other| other.item_collection_key != metrics.item_collection_key);
        known.push(metrics);
    }
}

/// How many writes fit into one entry; at least one.
fn piece_len(writes: &[PreparedWrite], bytes_max: usize) -> usize {
    let mut bytes = 0usize;
    let fits = writes.iter().take_while(|write| {
        bytes = bytes.saturating_add(match &write.action {
            Action::Put(item) => item.as_bytes().len(),
            Action::Update(_) | Action::Delete => KEY_BYTES_MAX,
        });
        bytes <= bytes_max
    });
    fits.count().max(1)
}

fn write_bytes(write: &WriteRequest) -> usize {
    match write {
        WriteRequest::Put(item) => item.as_bytes().len(),
        WriteRequest::Delete(_) => KEY_BYTES_MAX,
    }
}

/// Returns the metrics of the collections if all writes were done. If only some were done, the
/// error says that writes may have been applied.
pub(super) fn all_done(outcomes: Vec<WriteOutcome>) -> Attempt<Vec<ItemCollectionMetrics>> {
    let any_done = outcomes.iter().any(std::result::Result::is_ok);
    let mut collections = Vec::new();
    let mut failed = None;
    for outcome in outcomes {
        match outcome {
            Ok(answer) => collections.extend(answer.item_collection_metrics),
            Err(error) => failed = failed.or(Some(write_outcome(Err(error)))),
        }
    }
    match failed {
        None | Some(Attempt::Done(Ok(_))) => Attempt::Done(Ok(collections)),
        Some(Attempt::Done(Err(error))) if any_done => {
            Attempt::Done(Err(error.with_applied(Applied::Unknown)))
        }
        Some(_) if any_done => {
            Attempt::Done(Err(Error::uncertain("some of the writes were applied, others were not")))
        }
        Some(failed) => failed.then(|_| Ok(Vec::new())),
    }
}
