//! Filters, projects and counts the items that a Query or Scan reads.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::api::{QueryAnswer, ScanAnswer};
use crate::capacity::{PageUsage, read_units};
use crate::codec::EncodedItem;
use crate::error::{Error, Result};
use crate::expiry::Hidden;
use crate::expr::{Condition, ExpressionKind, Projection, Substitutions};
use crate::key::{Key, LocalIndexKey};
use crate::limits::PAGE_BYTES_MAX;
use crate::schema::{KeySchema, LocalIndex};
use crate::value::Item;

/// The filter, projection and limit that a Query or Scan applies to the items it reads.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Selection {
    pub schema: KeySchema,
    /// The local index that is read, if any.
    pub index: Option<LocalIndex>,
    /// Whether a read of an index returns whole items.
    pub whole_items: bool,
    pub filter: Option<Condition>,
    pub projection: Option<Projection>,
    pub count_only: bool,
    pub limit: Option<u32>,
    /// Whether the read can find only one item, so that it is never continued.
    pub is_single_item: bool,
    /// If set, expired items are left out of the page. They still count towards `scanned_count`.
    pub hidden: Option<Hidden>,
}

impl Selection {
    /// Applies the index's projection to an item, if an index is read and whole items are not
    /// requested.
    fn apply_index_projection(&self, item: EncodedItem) -> Result<EncodedItem> {
        let Some(index) = self.index.as_ref().filter(|_| !self.whole_items) else {
            return Ok(item);
        };
        Ok(index.entry_of(&self.schema, &item)?.unwrap_or(item))
    }

    /// Whether a read of a local index also reads the items, because it returns attributes that the
    /// index lacks.
    pub(super) fn fetches_items(&self) -> bool {
        let index = self.index.as_ref().filter(|_| !self.count_only);
        let Some(has) = index.and_then(|index| index.projected(&self.schema)) else { return false };
        match &self.projection {
            Some(projection) => projection.attributes().any(|name| !has.contains(name)),
            None => self.whole_items,
        }
    }
}

/// Parses the filter and the projection of a read, and refuses unused placeholders.
pub(super) fn parse_expressions(
    filter: Option<&str>,
    projection: Option<&str>,
    mut with: Substitutions<'_>,
) -> Result<(Option<Condition>, Option<Projection>)> {
    let parse_filter = |text| Condition::parse(ExpressionKind::Filter, text, &mut with);
    let filter = filter.map(parse_filter).transpose()?;
    let projection = projection.map(|text| Projection::parse(text, &mut with)).transpose()?;
    with.finish()?;
    Ok((filter, projection))
}

/// Builds a page of Query or Scan.
#[derive(Debug)]
pub struct PageBuilder<'a> {
    selection: &'a Selection,
    items: Vec<EncodedItem>,
    count: u32,
    scanned_count: u32,
    /// The total size of the items read.
    bytes: usize,
    /// The page is full when `bytes` exceeds this size.
    bytes_max: usize,
    last_key: Option<Bytes>,
    full: bool,
    usage: Option<PageUsage>,
    /// Whether to charge an extra table read for each entry of a local index, because the index
    /// lacks requested attributes.
    fetches_items: bool,
}

/// A page of Query or Scan.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Page {
    /// The items. Empty if only the count was requested.
    pub items: Vec<EncodedItem>,
    /// The number of matching items.
    pub count: u32,
    /// The number of items read, before the filter.
    pub scanned_count: u32,
    /// Where the next page starts. `None` after the last page.
    pub last_evaluated_key: Option<Item>,
}

impl<'a> PageBuilder<'a> {
    pub(super) const fn new(selection: &'a Selection) -> Self {
        Self {
            selection,
            items: Vec::new(),
            count: 0,
            scanned_count: 0,
            bytes: 0,
            bytes_max: PAGE_BYTES_MAX,
            last_key: None,
            full: false,
            usage: None,
            fetches_items: false,
        }
    }

    /// Sets whether to count the capacity that the page consumes.
    #[must_use]
    pub fn counting_usage(mut self, counts: bool) -> Self {
        self.usage = counts.then(PageUsage::default);
        self.fetches_items = counts && self.selection.fetches_items();
        self
    }

    /// Overrides the page's size limit. Use it when other partitions have already filled part of
    /// the page.
    #[must_use]
    pub const fn with_bytes_max(mut self, bytes_max: usize) -> Self {
        self.bytes_max = bytes_max;
        self
    }

    /// Adds the next item and its encoded key. Returns whether to continue reading. A full page
    /// ignores further items.
    ///
    /// # Errors
    /// `ValidationException` if the filter does not fit the item. `InternalServerError` if the item
    /// is malformed.
    pub fn push(&mut self, key: Bytes, item: EncodedItem) -> Result<ControlFlow<()>> {
        let item = if self.full { item } else { item.into_stored()? };
        self.push_stored(key, item)
    }

    /// Like [`push`](Self::push), for an item in canonical form.
    #[doc(hidden)]
    pub fn push_stored(&mut self, key: Bytes, item: EncodedItem) -> Result<ControlFlow<()>> {
        self.push_with_size(key, item, None)
    }

    /// Like [`push_stored`](Self::push_stored), and does not count the item's size if it is given.
    #[doc(hidden)]
    pub fn push_with_size(
        &mut self,
        key: Bytes,
        item: EncodedItem,
        size: Option<u64>,
    ) -> Result<ControlFlow<()>> {
        if self.full {
            return Ok(ControlFlow::Break(()));
        }
        self.scanned_count += 1;
        let size = size.map_or_else(|| item.stored_size(), |size| Ok(size as usize))?;
        self.bytes += size;
        self.last_key = Some(key);
        if self.usage.is_some() {
            self.count_usage(&item, size)?;
        }
        self.take(item)?;
        let limit_reached = self.selection.limit.is_some_and(|limit| self.scanned_count >= limit);
        self.full = limit_reached || self.bytes > self.bytes_max;
        Ok(if self.full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }

    /// Counts the capacity for an item of this size.
    fn count_usage(&mut self, item: &EncodedItem, size: usize) -> Result<()> {
        let Selection { index, schema, .. } = self.selection;
        let entry = match index {
            Some(index) => index.entry_of(schema, item)?,
            None => None,
        };
        if let Some(usage) = &mut self.usage {
            usage.bytes += entry.map_or(Ok(size), |entry| entry.stored_size())? as u64;
            if self.fetches_items {
                usage.fetched_units += read_units(size as u64);
            }
        }
        Ok(())
    }

    /// Filters and projects an item, and adds it to the page.
    fn take(&mut self, item: EncodedItem) -> Result<()> {
        let Selection { filter, projection, count_only, hidden, .. } = self.selection;
        if let Some(hidden) = hidden
            && hidden.is(&item)?
        {
            return Ok(());
        }
        if let Some(filter) = filter
            && !filter.holds_stored(&item)?
        {
            return Ok(());
        }
        self.count += 1;
        if !count_only {
            self.items.push(match projection {
                Some(projection) => projection.project_stored(&item)?,
                None => self.selection.apply_index_projection(item)?,
            });
        }
        Ok(())
    }

    /// Whether the page is full.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.full
    }

    /// The number of items read so far, before the filter.
    #[must_use]
    pub const fn scanned_count(&self) -> u32 {
        self.scanned_count
    }

    /// The total size of the items read so far, before the filter.
    #[must_use]
    pub const fn scanned_bytes(&self) -> usize {
        self.bytes
    }

    /// The capacity that the page has consumed so far, if it is counted.
    #[must_use]
    pub fn usage(&self) -> PageUsage {
        self.usage.unwrap_or_default()
    }

    /// Returns the page. Pass `more = true` if reading stopped early, for example at a deadline, so
    /// that the page gets a `LastEvaluatedKey`. If no item was read, there is no such key, and the
    /// caller must resume from its original position.
    ///
    /// # Errors
    /// `InternalServerError` if the last key does not fit the key schema.
    pub fn finish(self, more: bool) -> Result<Page> {
        let last_evaluated_key = match self.last_key {
            Some(bytes) if (self.full || more) && !self.selection.is_single_item => {
                let schema = &self.selection.schema;
                let key = match &self.selection.index {
                    Some(index) => LocalIndexKey::to_attributes(schema, index, &bytes),
                    None => Key::from_encoded(schema, bytes).map(|key| key.to_attributes(schema)),
                };
                Some(key.ok_or_else(|| {
                    Error::internal("A stored key does not match the table's key schema")
                })?)
            }
            _ => None,
        };
        Ok(Page {
            items: self.items,
            count: self.count,
            scanned_count: self.scanned_count,
            last_evaluated_key,
        })
    }
}

impl From<Page> for QueryAnswer {
    fn from(page: Page) -> Self {
        let Page { items, count, scanned_count, last_evaluated_key } = page;
        Self { items, count, scanned_count, last_evaluated_key }
    }
}

impl From<Page> for ScanAnswer {
    fn from(page: Page) -> Self {
        let Page { items, count, scanned_count, last_evaluated_key } = page;
        Self { items, count, scanned_count, last_evaluated_key }
    }
}
