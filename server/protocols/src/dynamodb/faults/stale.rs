//! Reads a table or an index as it was before some writes.
//!
//! The read has already succeeded on the current data, which gave its consumed capacity. Here it
//! runs again on whole items, of which the written ones are replaced by their old versions. So
//! filters, limits and the order apply to the old data, and deleted items return.

use stator_model::api::{GetItem, KeysAndAttributes, Names, Query, Scan, Select, Values};
use stator_model::codec::key_of_encoded;
use stator_model::key::LocalIndexKey;
use stator_model::limits::PAGE_BYTES_MAX;
use stator_model::read::{Page, PageBuilder, Position};
use stator_model::schema::LocalIndex;
use stator_model::{Answer, EncodedItem, Item, Request, Result};
use stator_server_data::context::CallContext;
use stator_server_data::local_faults::OldItems;
use stator_server_data::serve::Service;

use super::items::Target;

/// Whether a request reads a table with eventual consistency.
pub(super) fn is_allowed(request: &Request, table_name: &str) -> bool {
    match request {
        Request::GetItem(it) => !it.consistent_read,
        Request::Query(it) => it.consistent_read == Some(false),
        Request::Scan(it) => it.consistent_read == Some(false),
        Request::SearchVectors(_) => true,
        Request::BatchGetItem(it) => {
            it.request_items.get(table_name).is_some_and(|get| !get.consistent_read)
        }
        _ => false,
    }
}

/// The current items of a table, overlaid by old versions.
pub(super) struct OldTable<'a> {
    pub(super) service: &'a Service,
    pub(super) target: &'a Target,
    pub(super) old: OldItems,
    pub(super) cx: &'a CallContext,
}

/// The items that no hidden write has changed, from the start of a page.
#[derive(Default)]
struct Unchanged {
    items: Vec<EncodedItem>,
    bytes: usize,
}

impl Unchanged {
    /// Whether they alone fill the page. It then ends before any item that was not read.
    fn fills_page(&self, limit: Option<u32>) -> bool {
        self.bytes > PAGE_BYTES_MAX || limit.is_some_and(|limit| self.items.len() >= limit as usize)
    }
}

impl OldTable<'_> {
    /// Replaces this table's part of the current answer.
    pub(super) async fn read(&self, request: &Request, current: Answer) -> Result<Answer> {
        let (name, schema) = (self.target.name(), self.target.table.schema());
        match (request, current) {
            (Request::GetItem(get), current) => {
                let get = get.prepare(schema)?;
                match self.old.get(get.key.bytes()) {
                    Some(old) => get.answer_stored(old.clone()).map(Answer::GetItem),
                    None => Ok(current),
                }
            }
            (Request::BatchGetItem(batch), Answer::BatchGetItem(mut answer)) => {
                if let Some(gets) = batch.request_items.get(name) {
                    let left = answer.unprocessed_keys.get(name).map(|left| left.keys.as_slice());
                    let items = self.get_all(gets, left.unwrap_or_default()).await?;
                    answer.responses.insert(name.to_owned(), items);
                }
                Ok(Answer::BatchGetItem(answer))
            }
            (Request::Query(query), _) => Ok(Answer::Query(self.query(query).await?.into())),
            (Request::Scan(scan), _) => {
                if let Some(of_index) = scan.with_index_filter(schema)
                    && let Request::Scan(unfiltered) = &of_index.unfiltered
                {
                    return of_index.filter(Answer::Scan(self.scan(unfiltered).await?.into()));
                }
                Ok(Answer::Scan(self.scan(scan).await?.into()))
            }
            (Request::SearchVectors(it), _) => self.search(it).await.map(Answer::SearchVectors),
            (_, current) => Ok(current),
        }
    }

    /// Reads all keys again, because a projection may have removed the keys from the current items.
    async fn get_all(
        &self,
        gets: &KeysAndAttributes,
        unprocessed: &[Item],
    ) -> Result<Vec<EncodedItem>> {
        let prepared = gets.prepare(self.target.table.schema())?;
        let mut items = Vec::new();
        for (key, encoded) in gets.keys.iter().zip(&prepared.keys) {
            let item = match self.old.get(encoded.bytes()) {
                _ if unprocessed.contains(key) => None,
                Some(old) => old.clone(),
                None => {
                    let table_name = self.target.name().to_owned();
                    let get = GetItem { table_name, key: key.clone(), ..GetItem::default() };
                    self.service.get_item(&get, self.cx).await?.item
                }
            };
            if let Some(item) = item {
                items.extend(prepared.answer_stored(item)?);
            }
        }
        Ok(items)
    }

    async fn query(&self, query: &Query) -> Result<Page> {
        let mut whole = Query {
            filter_expression: None,
            projection_expression: None,
            select: self.whole_items(),
            limit: self.widen(query.limit),
            ..query.clone()
        };
        let condition = &query.key_condition_expression;
        whole.expression_attribute_names.retain(|name, _| has_placeholder(condition, name));
        whole.expression_attribute_values.retain(|name, _| has_placeholder(condition, name));
        let mut unchanged = Unchanged::default();
        loop {
            let page = self.service.perform(&whole, self.cx).await?;
            self.keep_unchanged(page.items, &mut unchanged)?;
            whole.exclusive_start_key = page.last_evaluated_key;
            if whole.exclusive_start_key.is_none() || unchanged.fills_page(query.limit) {
                break;
            }
        }
        let prepared = query.prepare(&self.target.read_schema())?;
        let mut entries = self.entries(&unchanged, |at| prepared.range.contains(&at.key));
        if !prepared.forward {
            entries.reverse();
        }
        self.fill(prepared.page(), entries)
    }

    async fn scan(&self, scan: &Scan) -> Result<Page> {
        let mut whole = Scan {
            filter_expression: None,
            projection_expression: None,
            expression_attribute_names: Names::new(),
            expression_attribute_values: Values::new(),
            select: self.whole_items(),
            limit: self.widen(scan.limit),
            ..scan.clone()
        };
        let mut unchanged = Unchanged::default();
        loop {
            let page = self.service.perform(&whole, self.cx).await?;
            self.keep_unchanged(page.items, &mut unchanged)?;
            whole.exclusive_start_key = page.last_evaluated_key;
            if whole.exclusive_start_key.is_none() || unchanged.fills_page(scan.limit) {
                break;
            }
        }
        let prepared = scan.prepare(&self.target.read_schema())?;
        let entries =
            self.entries(&unchanged, |at| *at >= prepared.start && at.hash <= prepared.last_hash);
        self.fill(prepared.page(), entries)
    }

    fn local_index(&self) -> Option<&LocalIndex> {
        Some(self.target.table.schema().local_index(self.target.index_name.as_deref()?)?.1)
    }

    /// The page of a local index is built from the table's items.
    fn whole_items(&self) -> Option<Select> {
        self.local_index().map(|_| Select::AllAttributes)
    }

    /// Raises a limit by the number of items that may be replaced.
    pub(super) fn widen(&self, limit: Option<u32>) -> Option<u32> {
        limit?.checked_add(u32::try_from(self.old.len()).ok()?)
    }

    fn keep_unchanged(&self, items: Vec<EncodedItem>, unchanged: &mut Unchanged) -> Result<()> {
        for item in items {
            if !self.old.contains_key(key_of_encoded(self.target.table.schema(), &item)?.bytes()) {
                unchanged.bytes += item.stored_size()?;
                unchanged.items.push(item);
            }
        }
        Ok(())
    }

    /// The unchanged and the old items in a range, in ascending order.
    fn entries(
        &self,
        unchanged: &Unchanged,
        is_in_range: impl Fn(&Position) -> bool,
    ) -> Vec<(Position, EncodedItem)> {
        let items = unchanged.items.iter().chain(self.old.values().flatten());
        let entries = items
            .filter_map(|item| Some((self.position(item).filter(&is_in_range)?, item.clone())));
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by(|one, other| one.0.cmp(&other.0));
        entries
    }

    /// Where an item is in the table or the index. `None` if the index does not contain it.
    fn position(&self, item: &EncodedItem) -> Option<Position> {
        let mut key = key_of_encoded(self.target.table.schema(), item).ok()?;
        if let Some(index) = self.target.global_index() {
            key = index.key_of(&key, item).ok()??;
        }
        let bytes = match self.local_index() {
            Some(index) => LocalIndexKey::of_item(index, &key, item).ok()??.bytes().clone(),
            None => key.bytes().clone(),
        };
        Some(Position { hash: key.hash(), key: bytes })
    }

    fn fill(
        &self,
        mut page: PageBuilder<'_>,
        entries: Vec<(Position, EncodedItem)>,
    ) -> Result<Page> {
        for (position, mut item) in entries {
            if let Some(index) = self.target.global_index() {
                item = index.project(self.target.table.schema(), &item)?;
            }
            if page.push_stored(position.key, item)?.is_break() {
                break;
            }
        }
        page.finish(false)
    }
}

/// Whether an expression uses a `#name` or a `:value`. A request must not define unused ones.
pub(super) fn has_placeholder(expression: &str, placeholder: &str) -> bool {
    let mut rests = expression.split(placeholder).skip(1);
    rests.any(|rest| !rest.starts_with(|next: char| next.is_ascii_alphanumeric() || next == '_'))
}
