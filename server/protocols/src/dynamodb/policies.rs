//! Resource policies. Tables have none, but a missing table is reported first, as in DynamoDB.

use stator_catalog::records::TableRecord;
use stator_catalog::settings::label;
use stator_model::Result;
use stator_server_control::tables::TableOperations;
use stator_server_control::tags::not_found;
use stator_server_data::context::CallContext;

use super::error::Refusal;
use super::fields::Fields;
use super::{operations, tags};

pub(super) const GET: &str = "GetResourcePolicy";
/// The operations that are refused once their table is found.
pub(super) const CHANGES: [&str; 2] = ["PutResourcePolicy", "DeleteResourcePolicy"];

/// A request about the policy of a table or its stream.
#[derive(Debug)]
pub(super) struct PolicyCall {
    pub(super) table_name: String,
    arn: String,
    is_of_stream: bool,
}

impl PolicyCall {
    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Self> {
        let arn = tags::take_arn(fields)?;
        let (table_name, is_of_stream) = tags::table_of(&arn)?;
        Ok(Self { table_name, arn, is_of_stream })
    }

    /// Looks for the table, and returns the error that answers the request.
    pub(super) async fn refusal(
        &self,
        operation: &str,
        tables: &TableOperations,
        cx: &CallContext,
    ) -> Refusal {
        let has_stream = |table: &TableRecord| {
            table.settings.streams.iter().any(|it| self.arn.ends_with(&label(it.begun_ms)))
        };
        match tables.existing_table(&self.table_name, cx).await {
            Err(error) => error.into(),
            Ok(table) if self.is_of_stream && !has_stream(&table) => not_found(&self.arn).into(),
            Ok(_) if operation == GET => {
                let text = "Resource-based policy not found for the provided ResourceArn";
                Refusal::Named("PolicyNotFoundException", format!("{text}: {}", self.arn))
            }
            Ok(_) => operations::refused(operation).into(),
        }
    }
}
