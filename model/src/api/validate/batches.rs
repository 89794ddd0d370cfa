//! Validation of BatchGetItem and BatchWriteItem. `prepare` detects duplicate items, because that
//! needs the key schema.

use super::expressions::check_placeholders;
use crate::api::{BatchGetItem, BatchWriteItem, Values};
use crate::error::{Error, Result};
use crate::limits::{BATCH_GET_KEYS_MAX, BATCH_WRITE_REQUESTS_MAX};
use crate::shape::{Document, Field, check};

/// Refuses a batch with more than `max` items, summed over all its tables.
fn check_total(lengths: impl Iterator<Item = usize>, max: usize, operation: &str) -> Result<()> {
    if lengths.sum::<usize>() > max {
        return Err(Error::validation(format!(
            "Too many items requested for the {operation} call"
        )));
    }
    Ok(())
}

fn request_items<'a>(tables: impl Iterator<Item = Field<'a>>) -> Field<'a> {
    ("RequestItems".into(), Document::Map(tables.collect()))
}

impl BatchGetItem {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let tables = self.request_items.iter().map(|(name, get)| {
            let keys = ("Keys".into(), Document::List(vec![Document::Present; get.keys.len()]));
            (name.as_str().into(), Document::Map(vec![keys]))
        });
        check("BatchGetItem", &[request_items(tables)])?;
        for get in self.request_items.values() {
            let projection = get.projection_expression.is_some();
            check_placeholders(false, projection, &get.expression_attribute_names, &Values::new())?;
        }
        let lengths = self.request_items.values().map(|get| get.keys.len());
        check_total(lengths, BATCH_GET_KEYS_MAX, "BatchGetItem")
    }
}

impl BatchWriteItem {
    /// Checks everything that does not depend on the table's key schema, except the items to put,
    /// which [`prepare`](crate::api::WriteRequest::prepare) checks.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let tables = self.request_items.iter().map(|(name, writes)| {
            (name.as_str().into(), Document::List(vec![Document::Present; writes.len()]))
        });
        check("BatchWriteItem", &[request_items(tables)])?;
        let lengths = self.request_items.values().map(Vec::len);
        check_total(lengths, BATCH_WRITE_REQUESTS_MAX, "BatchWriteItem")
    }
}
