//! PartiQL: `ExecuteStatement`, `BatchExecuteStatement` and `ExecuteTransaction`.
//!
//! A statement runs as a request of [`stator_model::api`]. The keys and indexes of its table decide
//! which one.

mod batch;
#[cfg(test)]
mod tests;
mod token;
mod transaction;

use std::sync::Arc;

use serde::Serialize;
use stator_model::api::{Memory, Request};
use stator_model::limits::PAGE_BYTES_MAX;
use stator_model::partiql::{Plan, ReadOptions, Statement};
use stator_model::policy::{Need, Resource};
use stator_model::{EncodedItem, Result};
use stator_proto::json::TypedItem;

pub(crate) use self::batch::Batch;
pub(crate) use self::transaction::Transaction;
use super::answer::{Consumed, Items, to_json};
use super::fields::Fields;
use super::items::returns_old;
use super::{large, unwritable};
use crate::catalog::table::Table;
use crate::context::CallContext;
use crate::parts::NodeParts;
use crate::serve::pages::bytes_of;

/// The maximum number of keys or ranges that a page reads, as in DynamoDB.
const PARTS_PER_PAGE: usize = 10;
/// Version 0.1.1 scans the table for more partition keys than this.
const EARLIER_KEYS_MAX: usize = 50;

/// Whether a plan has several parts where version 0.1.1 has one request. Programs expect their
/// items on one page, and the tokens of the two plans must differ.
const fn is_finely_split(plan: &Plan) -> bool {
    plan.splits_partition_key || plan.parts > EARLIER_KEYS_MAX
}

/// A statement, and how to run it.
#[derive(Debug)]
pub(crate) struct Execution {
    statement: Statement,
    /// The hash of the statement and its parameters. A `NextToken` is only valid if it contains
    /// this hash.
    hash: u64,
    options: ReadOptions,
    /// Whether the `NextToken` is of a finely split plan. `None` without a token.
    continues_split: Option<bool>,
    /// Whether the error of a failed condition contains the item.
    returns_old: bool,
}

impl Execution {
    /// Reads `ExecuteStatement`, or one statement of a batch.
    pub(super) fn read(mut fields: Fields<'_>) -> Result<Self> {
        let text = fields.text("Statement").unwrap_or_default();
        let parameters = fields.value_list("Parameters")?.unwrap_or_default();
        let statement = Statement::parse(&text, &parameters)?;
        let hash = token::hash(&text, &parameters);
        let start = fields.text("NextToken").map(|token| token::read(&token, hash));
        let (start, continues_split) = start.transpose()?.unzip();
        let options = ReadOptions {
            consistent_read: fields.boolean("ConsistentRead").unwrap_or_default(),
            limit: fields.number("Limit"),
            ..start.unwrap_or_default()
        };
        Ok(Self {
            statement,
            hash,
            options,
            continues_split,
            returns_old: returns_old(&mut fields),
        })
    }

    pub(super) const fn is_read(&self) -> bool {
        self.statement.is_read()
    }

    pub(super) fn need(&self) -> Need<'_> {
        self.statement.need()
    }

    /// Turns the statement into a request.
    async fn plan(
        &self,
        options: &ReadOptions,
        node: &NodeParts,
        cx: &CallContext,
    ) -> Result<(Arc<Table>, Plan)> {
        let plan = |table: &Table| {
            // The planner refuses strong reads of global indexes, as DynamoDB does.
            let is_exempt = options.consistent_read
                && matches!(self.need().resource, Resource::Index(_, index)
                    if !cx.needs_index_opt_in || table.has_opted_in(index));
            let consistent_read = options.consistent_read && !is_exempt;
            let options = ReadOptions { consistent_read, ..options.clone() };
            self.statement.plan(table.schema(), &table.global_indexes(), options)
        };
        let name = self.statement.table_name();
        let (table, mut plan) = node.service.prepare_for_table(name, cx, plan).await?;
        if self.continues_split.is_some_and(|is_split| is_split != is_finely_split(&plan)) {
            return Err(token::mismatch());
        }
        match &mut plan.request {
            Request::Query(query) => query.consistent_read = Some(options.consistent_read),
            Request::Scan(scan) => scan.consistent_read = Some(options.consistent_read),
            Request::UpdateItem(update) => {
                update.return_old_on_condition_failure = self.returns_old;
            }
            Request::DeleteItem(delete) => {
                delete.return_old_on_condition_failure = self.returns_old;
            }
            _ => {}
        }
        Ok((table, plan))
    }

    /// Runs the statement and writes the answer.
    pub(super) async fn answer(&self, node: &NodeParts, cx: &CallContext) -> Result<Vec<u8>> {
        let (items, end) = self.run(node, cx).await?;
        let consumed = cx.consumed_capacity();
        let (hash, bytes) = (self.hash, bytes_of(&items));
        let write = move || {
            let last_evaluated_key =
                end.as_ref().and_then(|(end, _)| end.exclusive_start_key.as_ref());
            let executed = Executed {
                items: Items(&items),
                next_token: end.as_ref().map(|(end, is_split)| token::write(hash, end, *is_split)),
                last_evaluated_key: last_evaluated_key.map(TypedItem),
                consumed_capacity: consumed.first().map(Consumed::new),
            };
            to_json(&executed).map_err(unwritable)
        };
        large::translate(&node.admission, bytes, write).await
    }

    /// Runs the statement's requests one by one until a page is full. Returns the items, and the
    /// start of the next page if there is one, with [`is_finely_split`].
    async fn run(
        &self,
        node: &NodeParts,
        cx: &CallContext,
    ) -> Result<(Vec<EncodedItem>, Option<(ReadOptions, bool)>)> {
        let mut options = self.options.clone();
        let mut items = Vec::new();
        let (mut size, mut parts_read) = (0, 0);
        let mut space = node.admission.answer_space();
        let mut is_late = node.service.expiry(cx);
        loop {
            let (_, plan) = self.plan(&options, node, cx).await?;
            let is_page = plan.request.kind().memory() == Memory::Page;
            let _page = is_page.then(|| node.admission.admit(Memory::Page, 0)).transpose()?;
            let part_cx = cx.for_a_part().with_answered(size);
            let answer = super::serve(&plan.request, node, &part_cx).await;
            cx.count_read(&answer);
            let answer = plan.answer(answer)?;
            cx.include(&part_cx);
            let part_size: usize = answer.items.iter().map(|item| item.as_bytes().len()).sum();
            size += part_size;
            items.extend(answer.items);
            options.exclusive_start_key = answer.last_evaluated_key;
            if options.exclusive_start_key.is_some() {
                return Ok((items, Some((options, is_finely_split(&plan)))));
            }
            options.part += 1;
            parts_read += 1;
            if options.part >= plan.parts {
                return Ok((items, None));
            }
            options.limit = options.limit.map(|left| left.saturating_sub(answer.scanned_count));
            let is_full = options.limit == Some(0) || size >= PAGE_BYTES_MAX;
            let is_enough = parts_read == PARTS_PER_PAGE && !is_finely_split(&plan);
            if is_full || is_enough || is_late() || !space.reserve(part_size) {
                return Ok((items, Some((options, is_finely_split(&plan)))));
            }
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Executed<'a> {
    items: Items<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_evaluated_key: Option<TypedItem<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Consumed<'a>>,
}
