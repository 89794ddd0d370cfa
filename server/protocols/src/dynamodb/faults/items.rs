//! Serves a request for items with its faults.
//!
//! An invalid request gets its own error and none of these faults, as in DynamoDB.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use stator_model::api::{GetItem, OperationKind, Query, Scan};
use stator_model::error::CancellationReason;
use stator_model::index::Index;
use stator_model::key::Key;
use stator_model::schema::KeySchema;
use stator_model::vector::VectorIndex;
use stator_model::write::prepare_batch;
use stator_model::{Answer, Error, Request, Result};
use stator_server_control::parts::NodeParts;
use stator_server_data::catalog::table::Table;
use stator_server_data::context::CallContext;
use stator_server_data::local_faults::{FaultKind, Faults, OldVersion, Subject};
use stator_server_data::statements::ItemServer;
use stator_server_entry::serve_as_dynamodb;

use super::batches::{self, Unprocessed};
use super::stale;
use super::throttling::Throttled;
use crate::dynamodb::{Refusal, Region};

/// Serves the requests of one call.
pub(super) struct FaultyItems<'a> {
    pub(super) node: &'a NodeParts,
    pub(super) faults: &'a Faults,
    operation: OperationKind,
    throttled: OnceLock<Throttled>,
}

/// A table that a request uses. A transaction has a target for each of its actions.
pub(super) struct Target {
    pub(super) table: Arc<Table>,
    /// The index that the request reads.
    pub(super) index_name: Option<String>,
    written: Vec<Key>,
}

impl Target {
    pub(super) fn name(&self) -> &str {
        &self.table.record.name
    }

    pub(super) fn global_index(&self) -> Option<&Index> {
        let mut indexes = self.table.record.settings.indexes.iter().map(|record| &record.index);
        indexes.find(|index| Some(index.name()) == self.index_name.as_deref())
    }

    pub(super) fn vector_index(&self) -> Option<VectorIndex> {
        self.global_index()?.vector().cloned()
    }

    /// The key schema that a Query or Scan is prepared with.
    pub(super) fn read_schema(&self) -> KeySchema {
        let schema = self.table.schema();
        self.global_index().map_or_else(|| schema.clone(), |index| index.key_schema(schema))
    }

    /// Checks the part of the request for the target at `position`, and returns its written keys.
    fn check(&self, request: &Request, position: usize) -> Option<Vec<Key>> {
        let (name, schema) = (self.name(), self.table.schema());
        let read = |is_valid: bool| is_valid.then(Vec::new);
        let writes = match request {
            Request::PutItem(it) => vec![it.prepare(schema).ok()?],
            Request::UpdateItem(it) => vec![it.prepare(schema).ok()?],
            Request::DeleteItem(it) => vec![it.prepare(schema).ok()?],
            Request::BatchWriteItem(it) => {
                prepare_batch(it.request_items.get(name)?, schema).ok()?
            }
            Request::TransactWriteItems(it) => {
                vec![it.actions.get(position)?.prepare(schema).ok()?]
            }
            Request::GetItem(it) => read(it.prepare(schema).is_ok())?,
            Request::SearchVectors(it) => read(it.prepare(&self.vector_index()?).is_ok())?,
            Request::Query(_) | Request::Scan(_) if self.vector_index().is_some() => return None,
            Request::Query(it) => read(it.prepare(&self.read_schema()).is_ok())?,
            Request::Scan(it) => read(it.prepare(&self.read_schema()).is_ok())?,
            Request::BatchGetItem(it) => read(it.request_items.get(name)?.prepare(schema).is_ok())?,
            Request::TransactGetItems(it) => read(it.gets.get(position)?.prepare(schema).is_ok())?,
            _ => return None,
        };
        Some(writes.into_iter().map(|write| write.key).collect())
    }
}

impl ItemServer for FaultyItems<'_> {
    fn serve_items<'a>(
        &'a self,
        request: &'a Request,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            let Some(targets) = self.targets(request, cx).await else {
                return serve_as_dynamodb(self.node, request, cx).await;
            };
            let (request, unprocessed) = self.alter(request, &targets, cx)?;
            self.record_old_versions(&targets, cx).await?;
            let answer = serve_as_dynamodb(self.node, &request, cx).await?;
            let mut answer = self.hide_writes(&request, answer, targets, cx).await?;
            unprocessed.add_to(&mut answer);
            Ok(answer)
        })
    }
}

impl<'a> FaultyItems<'a> {
    pub(super) const fn new(
        node: &'a NodeParts,
        faults: &'a Faults,
        operation: OperationKind,
    ) -> Self {
        Self { node, faults, operation, throttled: OnceLock::new() }
    }

    /// Adds the reason of an injected throttling to the error of the call.
    pub(super) fn refusal(&self, error: Error, region: Region<'_>) -> Refusal {
        match self.throttled.get() {
            Some(throttled) if throttled.error.kind() == error.kind() => {
                Refusal::Throttled(error, Box::new(throttled.reasons(region)))
            }
            _ => error.into(),
        }
    }

    /// Looks up the tables of a request. `None` if the request is invalid.
    async fn targets(&self, request: &Request, cx: &CallContext) -> Option<Vec<Target>> {
        request.validate().ok()?;
        let mut targets = Vec::new();
        for name in request.table_names() {
            let table = self.node.service.records.table(name, cx).await.ok()?;
            let index_name = match request {
                Request::Query(it) => it.index_name.clone(),
                Request::Scan(it) => it.index_name.clone(),
                Request::SearchVectors(it) => Some(it.index_name.clone()),
                _ => None,
            };
            let mut target = Target { table, index_name, written: Vec::new() };
            target.written = target.check(request, targets.len())?;
            targets.push(target);
        }
        Some(targets)
    }

    fn subject<'t>(&self, targets: &'t [Target], cx: &CallContext) -> Subject<'t> {
        let targets = targets.iter().map(|it| (it.name(), it.index_name.as_deref())).collect();
        Subject { operation: self.operation, targets, now_ns: cx.arrived_ns }
    }

    /// Injects the faults that refuse a request, or make it smaller.
    fn alter<'r>(
        &self,
        request: &'r Request,
        targets: &[Target],
        cx: &CallContext,
    ) -> Result<(Cow<'r, Request>, Unprocessed)> {
        let subject = self.subject(targets, cx);
        let draw = |kind| self.faults.draw(kind, &subject);
        let sizes = if cx.is_clients_retry() { Vec::new() } else { batches::sizes(request) };
        if let Some(injection) = draw(FaultKind::Throttle)
            && let Some(&first) = injection.targets.first()
        {
            // A batch fails only if none of its tables can be served, or if it is a retry.
            if injection.targets.len() < sizes.len() {
                return Ok(batches::split(request, &injection.targets, Some(u32::MAX)));
            }
            let throttled = Throttled::new(&targets[first], request.kind().access().writes());
            let error = throttled.error.clone();
            let _ = self.throttled.set(throttled);
            return Err(error_at(request, first, error));
        }
        let is_single_write = matches!(
            request,
            Request::PutItem(_) | Request::UpdateItem(_) | Request::DeleteItem(_)
        );
        if (is_single_write || is_transaction(request))
            && let Some(injection) = draw(FaultKind::Conflict)
            && let Some(&first) = injection.targets.first()
        {
            return Err(error_at(request, first, Error::transaction_conflict()));
        }
        if sizes.iter().sum::<usize>() > 1
            && let Some(injection) = draw(FaultKind::Unprocessed)
        {
            return Ok(batches::split(request, &injection.targets, injection.items));
        }
        let mut altered = Cow::Borrowed(request);
        if matches!(request, Request::Query(_) | Request::Scan(_))
            && let Some(injection) = draw(FaultKind::ShortPage)
            && let Request::Query(Query { limit, .. }) | Request::Scan(Scan { limit, .. }) =
                altered.to_mut()
        {
            *limit = Some(limit.unwrap_or(u32::MAX).min(injection.items.unwrap_or(1)));
        }
        Ok((altered, Unprocessed::default()))
    }

    /// Keeps the items that a request is about to replace. If it then fails, they equal the current
    /// ones, which does no harm.
    async fn record_old_versions(&self, targets: &[Target], cx: &CallContext) -> Result<()> {
        let cx = cx.for_a_part();
        for target in targets {
            if !self.faults.needs_history(target.name()) {
                continue;
            }
            for key in &target.written {
                let get = GetItem {
                    table_name: target.name().to_owned(),
                    key: key.to_attributes(target.table.schema()),
                    consistent_read: true,
                    ..GetItem::default()
                };
                let item = self.node.service.get_item(&get, &cx).await?.item;
                let (table_id, key) = (target.table.record.id, key.bytes().clone());
                self.faults.record(OldVersion { table_id, key, item, written_ns: cx.arrived_ns });
            }
        }
        Ok(())
    }

    /// Makes the answer of an eventually consistent read stale, if it gets that fault.
    async fn hide_writes(
        &self,
        request: &Request,
        mut answer: Answer,
        mut targets: Vec<Target>,
        cx: &CallContext,
    ) -> Result<Answer> {
        targets.retain(|target| stale::is_allowed(request, target.name()));
        let Some(first) = targets.first() else { return Ok(answer) };
        let kind = first.global_index().map_or(FaultKind::StaleRead, |_| FaultKind::IndexLag);
        let Some(injection) = self.faults.draw(kind, &self.subject(&targets, cx)) else {
            return Ok(answer);
        };
        let cx = cx.for_a_part();
        for position in &injection.targets {
            let target = &targets[*position];
            let old = self.faults.old_items(&injection, target.table.record.id);
            if !old.is_empty() {
                let table = stale::OldTable { service: &self.node.service, target, old, cx: &cx };
                answer = table.read(request, answer).await?;
            }
        }
        Ok(answer)
    }
}

const fn is_transaction(request: &Request) -> bool {
    matches!(request, Request::TransactGetItems(_) | Request::TransactWriteItems(_))
}

/// The error of a request whose target at `position` fails. A transaction is cancelled.
fn error_at(request: &Request, position: usize, error: Error) -> Error {
    if !is_transaction(request) {
        return error;
    }
    let mut reasons = vec![CancellationReason::default(); request.table_names().len()];
    reasons[position] = error.into();
    Error::transaction_canceled(reasons)
}
