//! Reads that were checked against a table's key schema and are ready to run.
//!
//! A request becomes a plan ([`PreparedGet`], [`PreparedGets`], [`PreparedQuery`],
//! [`PreparedScan`]) with the encoded keys to read from the engine. The reader passes the items, in
//! order, to a [`PageBuilder`], which filters, projects and counts them, and reports when the page
//! is full. This module does no IO.
//!
//! - `get`: single items. `query` and `scan`: the ranges to read. `page`: filters and projects the
//!   items. `index_filter`: DynamoDB's rules for the filters of indexes.
//!
//! # Invariants
//! - Nodes call the functions that end in `_stored`, which rely on the canonical form. The others
//!   convert an item to it first.
//! - Without a filter and projection, an item is returned as the stored bytes.
//! - A page reads at most `Limit` items, and ends with the item at which the items read exceed 1
//!   MB, before the filter. It then returns a `LastEvaluatedKey`, even if no items follow, as
//!   DynamoDB does. Only a page that reaches the end has none, and a query that fixes the whole
//!   primary key.

mod get;
pub(crate) mod index_filter;
mod page;
mod query;
mod scan;
#[cfg(test)]
mod tests;

pub use get::{PreparedGet, PreparedGets};
pub use index_filter::IndexScan;
pub use page::{Page, PageBuilder};
pub use query::PreparedQuery;
pub use scan::{Position, PreparedScan, segment_range};

use crate::codec::EncodedItem;
use crate::error::Result;
use crate::expr::Projection;

/// Applies a projection to an encoded item. Without one, the bytes are unchanged.
fn project(projection: Option<&Projection>, item: EncodedItem) -> Result<EncodedItem> {
    match projection {
        None => Ok(item),
        Some(projection) => projection.project_stored(&item),
    }
}
