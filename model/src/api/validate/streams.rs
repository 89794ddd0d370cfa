//! Validation of the operations on streams.

use crate::api::{DescribeStream, GetRecords, GetShardIterator, ListStreams, Watch};
use crate::error::{Error, Result, invalid_parameter};
use crate::limits::{GET_RECORDS_MAX, LIST_TABLES_MAX};
use crate::shape::{Document, check};

fn invalid(problem: std::fmt::Arguments<'_>) -> Result<()> {
    Err(invalid_parameter(problem))
}

impl ListStreams {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let start = self.exclusive_start_stream_arn.as_deref();
        let request = [
            Document::optional_text("TableName", self.table_name.as_deref()),
            Document::optional_number("Limit", self.limit),
            Document::optional_text("ExclusiveStartStreamArn", start),
        ];
        check("ListStreams", &request)?;
        let name = self.table_name.as_deref();
        if name.is_some_and(|name| {
            check("DescribeTable", &[Document::text("TableName", name)]).is_err()
        }) {
            return Err(Error::validation(
                "TableName must be at least 3 characters long and at most 255 characters long",
            ));
        }
        Ok(())
    }
}

impl DescribeStream {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let start = self.exclusive_start_shard_id.as_deref();
        let request = [
            Document::text("StreamArn", &self.stream_arn),
            Document::optional_number("Limit", self.limit),
            Document::optional_text("ExclusiveStartShardId", start),
        ];
        check("DescribeStream", &request)?;
        if self.limit.is_some_and(|limit| limit as usize > LIST_TABLES_MAX) {
            return invalid(format_args!(
                "Limit cannot be greater than the maximum: {LIST_TABLES_MAX}"
            ));
        }
        Ok(())
    }
}

impl GetShardIterator {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let request = [
            Document::text("StreamArn", &self.stream_arn),
            Document::text("ShardId", &self.shard_id),
            Document::present("ShardIteratorType"),
            Document::optional_text("SequenceNumber", self.sequence_number.as_deref()),
        ];
        check("GetShardIterator", &request)?;
        let needs = self.shard_iterator_type.needs_sequence_number();
        if needs && self.sequence_number.is_none() {
            return invalid(format_args!("SequenceNumber cannot be null"));
        }
        if !needs && self.sequence_number.is_some() {
            return invalid(format_args!(
                "SequenceNumber should not be passed for this iterator type"
            ));
        }
        Ok(())
    }
}

impl Watch {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        check("DescribeTable", &[Document::text("TableName", &self.table_name)])
    }
}

impl GetRecords {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let request = [
            Document::text("ShardIterator", &self.shard_iterator),
            Document::optional_number("Limit", self.limit),
        ];
        check("GetRecords", &request)?;
        if self.limit.is_some_and(|limit| limit as usize > GET_RECORDS_MAX) {
            return invalid(format_args!(
                "Limit should be less than or equal to {GET_RECORDS_MAX}"
            ));
        }
        Ok(())
    }
}
