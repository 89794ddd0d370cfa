//! `BatchExecuteStatement`: each statement reads or writes one item, and can fail while the others
//! succeed.

use std::collections::BTreeSet;

use futures::future::join_all;
use stator_model::api::{ConsumedCapacity, Request};
use stator_model::codec::key_of_encoded;
use stator_model::key::Key;
use stator_model::partiql::Plan;
use stator_model::policy::Demand;
use stator_model::schema::KeySchema;
use stator_model::{EncodedItem, Error, ErrorKind, Result};

use super::{ExecuteStatement, ItemServer, StatementInput, Statements, items};
use crate::context::CallContext;
use crate::rate_limits::throughput_exceeded;
use crate::serve::Service;
use crate::serve::batch::is_temporary;
use crate::serve::retries::retry_again;
use crate::throttling::{Admission, AnswerSpace, overloaded};

/// The statements of a batch. An invalid one does not keep the others from running.
#[derive(Debug)]
pub struct BatchExecuteStatement(Vec<Result<ExecuteStatement>>);

/// A statement that can run.
struct Planned<'a> {
    table_name: &'a str,
    plan: Plan,
}

impl BatchExecuteStatement {
    pub fn parse(inputs: impl Iterator<Item = Result<StatementInput>>) -> Result<Self> {
        let batch = Self(inputs.map(|input| ExecuteStatement::parse(input?)).collect());
        let mut valid = batch.0.iter().flatten();
        if batch.is_read() && !valid.all(ExecuteStatement::is_read) {
            return Err(Error::validation(
                "Read and write requests together in the same batch is not supported.",
            ));
        }
        Ok(batch)
    }

    /// Plans the statements. Refuses the whole batch if two of them access the same item.
    async fn plan(&self, service: &Service, cx: &CallContext) -> Result<Vec<Result<Planned<'_>>>> {
        let mut all = Vec::with_capacity(self.0.len());
        let mut items = BTreeSet::new();
        for execution in &self.0 {
            let planned = async {
                let execution = execution.as_ref().map_err(Clone::clone)?;
                let (table, plan) = execution.plan(&execution.options, service, cx).await?;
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

impl Statements for BatchExecuteStatement {
    type Answer = Vec<StatementOutcome>;

    /// Checking for any read is enough, because a batch cannot mix reads and writes.
    fn is_read(&self) -> bool {
        self.0.iter().flatten().any(ExecuteStatement::is_read)
    }

    fn demands(&self) -> Vec<Demand<'_>> {
        self.0.iter().flatten().flat_map(ExecuteStatement::demands).collect()
    }

    /// Runs the statements concurrently.
    async fn run(
        &self,
        server: &dyn ItemServer,
        service: &Service,
        admission: &Admission,
        cx: &CallContext,
    ) -> Result<Self::Answer> {
        let planned = self.plan(service, cx).await?;
        let runs = planned.iter().map(|it| run(it, server, admission.answer_space(), cx));
        let mut outcomes = join_all(runs).await;
        if self.is_read() {
            limit_items(&mut outcomes, cx.answer_bytes_max());
        }
        let is_undecided =
            |error: &Error| is_temporary(error) || error.kind() == ErrorKind::Uncertain;
        if cx.is_clients_retry()
            && outcomes.iter().any(|it| it.item.as_ref().is_err_and(is_undecided))
        {
            return Err(retry_again());
        }
        Ok(outcomes)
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
        other => Err(items::unexpected(other)),
    }
}

/// The result of a statement.
pub struct StatementOutcome {
    /// The statement's table. `None` if parsing or planning failed.
    pub table_name: Option<String>,
    pub item: Result<Option<EncodedItem>>,
    /// The consumed capacity. A write with a failed condition consumes some, too.
    pub consumed: Vec<ConsumedCapacity>,
    /// Memory reserved for the item until the answer is serialized.
    _space: AnswerSpace,
}

async fn run(
    planned: &Result<Planned<'_>>,
    server: &dyn ItemServer,
    mut space: AnswerSpace,
    cx: &CallContext,
) -> StatementOutcome {
    let (whole, cx) = (cx, cx.for_a_part());
    let (table_name, item) = match planned {
        Ok(Planned { table_name, .. }) if cx.take_items(table_name, 1) == 0 => {
            (Some(*table_name), Err(throughput_exceeded(false)))
        }
        Ok(Planned { table_name, plan }) => {
            let answer = server.serve_items(&plan.request, &cx).await;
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
    StatementOutcome { table_name: table_name.map(str::to_owned), item, consumed, _space: space }
}

/// Replaces items that exceed the answer's limit with errors. The first item is always returned, so
/// that clients make progress.
fn limit_items(outcomes: &mut [StatementOutcome], bytes_max: usize) {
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
