//! `BatchExecuteStatement`: each statement reads or writes one item, and can fail while the others
//! succeed.

use std::collections::BTreeSet;

use futures::future::join_all;
use serde::Serialize;
use stator_model::api::{ConsumedCapacity, Request};
use stator_model::codec::key_of_encoded;
use stator_model::error::CancellationReason;
use stator_model::key::Key;
use stator_model::partiql::Plan;
use stator_model::policy::Need;
use stator_model::schema::KeySchema;
use stator_model::{EncodedItem, Error, ErrorKind, Result};

use super::Execution;
use crate::admission::{AnswerSpace, overloaded};
use crate::context::CallContext;
use crate::dynamodb::answer::{Consumed, Stored, to_json};
use crate::dynamodb::fields::Fields;
use crate::dynamodb::{large, unwritable};
use crate::limits::throughput_exceeded;
use crate::parts::NodeParts;

/// The statements of a batch. An invalid one does not keep the others from running.
#[derive(Debug)]
pub(crate) struct Batch(Vec<Result<Execution>>);

/// A statement that can run.
struct Planned<'a> {
    table_name: &'a str,
    plan: Plan,
}

impl Batch {
    pub(in crate::dynamodb) fn read(mut fields: Fields<'_>) -> Result<Self> {
        let batch = Self(fields.structures("Statements").map(Execution::read).collect());
        let mut valid = batch.0.iter().flatten();
        if batch.is_read() && !valid.all(Execution::is_read) {
            return Err(Error::validation(
                "Read and write requests together in the same batch is not supported.",
            ));
        }
        Ok(batch)
    }

    /// Whether the batch only reads. Checking for any read is enough, because a batch cannot mix
    /// reads and writes.
    pub(in crate::dynamodb) fn is_read(&self) -> bool {
        self.0.iter().flatten().any(Execution::is_read)
    }

    /// The permissions for the statements that can run.
    pub(in crate::dynamodb) fn needs(&self) -> Vec<Need<'_>> {
        self.0.iter().flatten().map(Execution::need).collect()
    }

    /// Runs the statements concurrently and writes the answer.
    pub(in crate::dynamodb) async fn answer(
        &self,
        node: &NodeParts,
        cx: &CallContext,
    ) -> Result<Vec<u8>> {
        let planned = self.plan(node, cx).await?;
        let mut outcomes = join_all(planned.iter().map(|planned| run(planned, node, cx))).await;
        if self.is_read() {
            limit_items(&mut outcomes, cx.answer_bytes_max());
        }
        let bytes = outcomes.iter().map(Outcome::item_bytes).sum();
        large::translate(&node.admission, bytes, move || Self::write(&outcomes)).await
    }

    fn write(outcomes: &[Outcome]) -> Result<Vec<u8>> {
        let responses = outcomes.iter().map(Response::new).collect();
        // As in DynamoDB, a table is left out of `ConsumedCapacity` if all its statements have
        // failed.
        let succeeded = outcomes.iter().filter(|outcome| outcome.item.is_ok());
        let tables: BTreeSet<_> = succeeded.map(|outcome| &outcome.table_name).collect();
        let counted = outcomes.iter().filter(|outcome| tables.contains(&outcome.table_name));
        let consumed = counted.flat_map(|outcome| &outcome.consumed);
        let consumed_capacity = consumed.map(Consumed::new).collect();
        to_json(&Executed { responses, consumed_capacity }).map_err(unwritable)
    }

    /// Plans the statements. Refuses the whole batch if two of them access the same item.
    async fn plan(&self, node: &NodeParts, cx: &CallContext) -> Result<Vec<Result<Planned<'_>>>> {
        let mut all = Vec::with_capacity(self.0.len());
        let mut items = BTreeSet::new();
        for execution in &self.0 {
            let planned = async {
                let execution = execution.as_ref().map_err(Clone::clone)?;
                let (table, plan) = execution.plan(&execution.options, node, cx).await?;
                let key = key_of(&plan, table.schema())?;
                let table_name = execution.statement.table_name();
                Ok::<_, Error>((Planned { table_name, plan }, key.bytes().clone()))
            };
            all.push(match planned.await {
                Ok((planned, key)) if items.insert((planned.table_name, key.clone())) => {
                    Ok(planned)
                }
                Ok(_) => {
                    let text = "Provided list of item keys contains duplicates";
                    return Err(Error::validation(text));
                }
                Err(error) => Err(error),
            });
        }
        Ok(all)
    }
}

/// The key of the item that a statement reads or writes.
fn key_of(plan: &Plan, schema: &KeySchema) -> Result<Key> {
    match &plan.request {
        _ if !plan.is_single_item => Err(Error::validation(
            "Select statements within BatchExecuteStatement must specify the primary key in the where clause.",
        )),
        Request::GetItem(get) => Key::of_key_attributes(schema, &get.key),
        Request::PutItem(put) => key_of_encoded(schema, &put.item),
        Request::UpdateItem(update) => Key::of_key_attributes(schema, &update.key),
        Request::DeleteItem(delete) => Key::of_key_attributes(schema, &delete.key),
        other => Err(Error::internal(format!(
            "A statement has become a request of {}",
            other.operation()
        ))),
    }
}

/// The result of a statement.
struct Outcome {
    /// The statement's table. `None` if parsing or planning failed.
    table_name: Option<String>,
    item: Result<Option<EncodedItem>>,
    /// The consumed capacity. A write with a failed condition consumes some, too.
    consumed: Vec<ConsumedCapacity>,
    /// Memory reserved for the item until the answer is serialized.
    _space: AnswerSpace,
}

impl Outcome {
    fn item_bytes(&self) -> usize {
        self.item.iter().flatten().map(|item| item.as_bytes().len()).sum()
    }
}

async fn run(planned: &Result<Planned<'_>>, node: &NodeParts, cx: &CallContext) -> Outcome {
    let mut space = node.admission.answer_space();
    let (whole, cx) = (cx, cx.for_a_part());
    let (table_name, item) = match planned {
        Ok(Planned { table_name, .. }) if cx.take_items(table_name, 1) == 0 => {
            (Some(*table_name), Err(throughput_exceeded(false)))
        }
        Ok(Planned { table_name, plan }) => {
            let answer = node.serve(&plan.request, &cx).await;
            let mut item = plan.answer(answer).map(|mut answer| answer.items.pop());
            let bytes = item.iter().flatten().map(|item| item.as_bytes().len()).sum();
            // If the item does not fit into memory, fail only a read. A write has already been
            // applied, so its result must be returned.
            if !space.reserve(bytes) && matches!(plan.request, Request::GetItem(_)) {
                item = Err(overloaded());
            }
            (Some(*table_name), item)
        }
        Err(error) => (None, Err(error.clone())),
    };
    let consumed = cx.consumed_capacity();
    whole.include(&cx);
    Outcome { table_name: table_name.map(str::to_owned), item, consumed, _space: space }
}

/// Replaces items that exceed the answer's limit with errors. The first item is always returned, so
/// that clients make progress.
fn limit_items(outcomes: &mut [Outcome], bytes_max: usize) {
    let mut bytes = 0;
    for outcome in outcomes {
        let Ok(Some(item)) = &outcome.item else { continue };
        let size = item.as_bytes().len();
        if bytes == 0 || bytes + size <= bytes_max {
            bytes += size;
        } else {
            let what = "The answer is full: request this item again";
            outcome.item = Err(Error::new(ErrorKind::Throttling, what));
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Executed<'a> {
    responses: Vec<Response<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Response<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<StatementError<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Stored<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    table_name: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct StatementError<'a> {
    code: &'static str,
    message: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Stored<'a>>,
}

impl<'a> Response<'a> {
    fn new(outcome: &'a Outcome) -> Self {
        let error = outcome.item.as_ref().err().map(|error| StatementError {
            // A batch has the same codes as a cancelled transaction.
            code: CancellationReason::from(error.clone()).code.name(),
            message: error.message(),
            item: error.item().map(Stored),
        });
        let item = outcome.item.as_ref().ok().and_then(Option::as_ref);
        Self { error, item: item.map(Stored), table_name: outcome.table_name.as_deref() }
    }
}
