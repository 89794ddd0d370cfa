//! PutItem, UpdateItem, DeleteItem and GetItem.

use std::sync::Arc;

use stator_model::api::{
    DeleteItem, DeleteItemAnswer, GetItem, GetItemAnswer, Operation, PutItem, PutItemAnswer,
    UpdateItem, UpdateItemAnswer,
};
use stator_model::capacity::Usage;
use stator_model::read::PreparedGet;
use stator_model::schema::KeySchema;
use stator_model::sync::Mutex;
use stator_model::write::PreparedWrite;
use stator_model::{EncodedItem, Result};
use stator_replicas::Replica;
use stator_replicas::reads::Freshness;
use stator_server_base::clock::Clock as _;
use stator_storage::partition::{PartitionOutcome, PartitionRequest, WriteAnswer};

use super::local::{Items, write_outcome};
use crate::context::CallContext;
use crate::routing::{Attempt, Located, PartitionCall, other_answer};
use crate::serve::Service;

/// A write of one item.
pub trait ItemWrite: Operation + Clone {
    fn table_name(&self) -> &str;
    fn prepare(&self, schema: &KeySchema) -> Result<PreparedWrite>;
    fn answered(answer: WriteAnswer) -> Self::Answer;
}

macro_rules! item_writes {
    ($($operation:ident => $answer:ident,)*) => {
        $(impl ItemWrite for $operation {
            fn table_name(&self) -> &str {
                &self.table_name
            }
            fn prepare(&self, schema: &KeySchema) -> Result<PreparedWrite> {
                $operation::prepare(self, schema)
            }
            fn answered(answer: WriteAnswer) -> $answer {
                let WriteAnswer { attributes, item_collection_metrics } = answer;
                $answer { attributes, item_collection_metrics }
            }
        })*
    };
}

item_writes! {
    PutItem => PutItemAnswer,
    UpdateItem => UpdateItemAnswer,
    DeleteItem => DeleteItemAnswer,
}

impl Service {
    /// Writes an item.
    pub async fn write<R: ItemWrite>(&self, request: &R, cx: &CallContext) -> Result<R::Answer> {
        let pending = &Mutex::new(None);
        let locate = move || async move {
            let prepare = |schema: &KeySchema| request.prepare(schema);
            let (table, write) =
                self.records.prepare_for_schema(request.table_name(), cx, prepare).await?;
            let hash = write.key.hash();
            let located = Located::by_hash(table, hash, write);
            let group = located.table.partitions()[located.index].group;
            let for_indexes = self.index_waits.begin_write(&located.table, located.index, cx);
            *pending.lock() = Some((group, hash, for_indexes));
            Ok(located)
        };
        let serve = move |replica: Arc<Replica>, write| async move {
            let write = PartitionRequest::Write(write);
            let outcome = self.write_items_here(&replica, request.table_name(), write, cx).await;
            outcome.and_then(|outcome| match outcome {
                PartitionOutcome::Write(outcome) => {
                    write_outcome(outcome).then(|answer| Ok(R::answered(answer)))
                }
                _ => Attempt::Done(Err(other_answer())),
            })
        };
        let call = PartitionCall::of(request, Freshness::Strong, serve);
        let answer = self.router.route(cx, locate, call).await?;
        if let Some((group, hash, _)) = *pending.lock() {
            self.router.record_writes(group, &[hash], cx);
        }
        Ok(answer)
    }

    /// Reads an item.
    pub fn get_item(
        &self,
        request: &GetItem,
        cx: &CallContext,
    ) -> impl Future<Output = Result<GetItemAnswer>> {
        let freshness = Freshness::of(request.consistent_read);
        let locate = move || async move {
            let prepare = |schema: &KeySchema| request.prepare(schema);
            let (table, mut read) =
                self.records.prepare_for_schema(&request.table_name, cx, prepare).await?;
            read.hidden = table.hidden(self.time.agreed_ms());
            Ok(Located::by_hash(table, read.key.hash(), read))
        };
        let serve = move |replica: Arc<Replica>, prepared: PreparedGet| async move {
            let read = || self.read_item(&replica, &prepared.key, cx);
            let items = Items::Keys(std::slice::from_ref(&prepared.key));
            self.read_items_here(&replica, freshness, items, cx, read).await.then(|found| {
                if cx.is_metered() {
                    let size = found.as_ref().map(stored_size).transpose()?;
                    cx.add_usage(&request.table_name, || {
                        Usage::of_read(size, request.consistent_read)
                    });
                }
                prepared.answer_stored(found)
            })
        };
        self.router.route(cx, locate, PartitionCall::of(request, freshness, serve))
    }
}

/// The size of a stored item, as DynamoDB counts it.
pub(super) fn stored_size(item: &EncodedItem) -> Result<u64> {
    item.stored_size().map(|size| size as u64)
}
