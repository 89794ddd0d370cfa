//! Translates the four operations on Kinesis destinations.

use serde_json::json;
use stator_model::api::OperationKind::{
    self, DescribeKinesisStreamingDestination as Describe,
    DisableKinesisStreamingDestination as Disable, EnableKinesisStreamingDestination as Enable,
    UpdateKinesisStreamingDestination as Update,
};
use stator_model::api::{ListTriggers, Request};
use stator_model::policy::{Demand, Parameters};
use stator_model::{Error, Result};
use stator_server_control::triggers::TriggerOperations;
use stator_server_control::triggers::kinesis::{KinesisDescription, KinesisDestination};
use stator_server_data::context::CallContext;
use stator_server_entry::Scope;

use super::answer::without_nulls;
use super::fields::Fields;

const PRECISION: &str = "ApproximateCreationDateTimePrecision";

/// A request about the Kinesis destination of a table.
#[derive(Debug)]
pub(super) struct KinesisCall {
    kind: OperationKind,
    /// A request on the table's enabled stream, with which policies find that stream.
    on_stream: Request,
    stream_arn: String,
    precision: Option<String>,
}

const fn configuration(kind: OperationKind) -> &'static str {
    match kind {
        Update => "UpdateKinesisStreamingConfiguration",
        _ => "EnableKinesisStreamingConfiguration",
    }
}

impl KinesisCall {
    /// Returns `None` if the operation is of another kind.
    pub(super) fn read(kind: OperationKind, fields: &mut Fields<'_>) -> Option<Self> {
        matches!(kind, Describe | Enable | Update | Disable).then(|| Self {
            kind,
            on_stream: ListTriggers::new(fields.table_name()).into(),
            stream_arn: fields.text("StreamArn").unwrap_or_default(),
            precision: fields.structure(configuration(kind)).and_then(|mut it| it.text(PRECISION)),
        })
    }

    /// A new destination makes nodes call out, and gets whole items even without a stream.
    pub(super) fn scope(&self) -> Scope<'_> {
        let table = Some(self.on_stream.table_name());
        if self.kind != Enable {
            return Scope::of_table(table);
        }
        let kinds = [Enable, OperationKind::CreateTrigger, OperationKind::Scan];
        let mut demands = Vec::from(kinds.map(|kind| Demand::from(kind.need(table))));
        let parameters = Parameters::Request(&self.on_stream, 1);
        let mut changes = OperationKind::GetRecords.need(table).with(parameters);
        changes.needs_allow = false;
        demands.push(changes);
        Scope::Needs(demands)
    }

    /// Executes the request and writes the answer. As for tables, it shows the state during the
    /// change, although that is complete.
    pub(super) async fn answer(
        &self,
        triggers: &TriggerOperations,
        cx: &CallContext,
    ) -> Result<Vec<u8>> {
        let table = self.on_stream.table_name();
        let has_microseconds = self.precision.as_deref() == Some("MICROSECOND");
        let to = &KinesisDestination { stream_arn: self.stream_arn.clone(), has_microseconds };
        let status = match self.kind {
            Enable => triggers.enable_kinesis(table, to, cx).await.map(|()| "ENABLING"),
            Update if self.precision.is_none() => {
                Err(Error::validation(format!("{} needs {PRECISION}", configuration(Update))))
            }
            Update => triggers.update_kinesis(table, to, cx).await.map(|()| "UPDATING"),
            Disable => triggers.disable_kinesis(table, to, cx).await.map(|()| "DISABLING"),
            _ => return Ok(describe(table, triggers.describe_kinesis(table, cx).await?)),
        }?;
        let mut answer =
            json!({"TableName": table, "StreamArn": self.stream_arn, "DestinationStatus": status});
        if self.kind != Disable {
            answer[configuration(self.kind)] = without_nulls(json!({PRECISION: self.precision}));
        }
        Ok(answer.to_string().into_bytes())
    }
}

fn describe(
    table: &str,
    KinesisDescription { active, is_enabling, problem, disabled }: KinesisDescription,
) -> Vec<u8> {
    let mut list = Vec::from_iter(active.map(|it| {
        let precision = if it.has_microseconds { "MICROSECOND" } else { "MILLISECOND" };
        let description = problem.map(|why| format!("The destination gets no records: {why}"));
        without_nulls(json!({
            "StreamArn": it.stream_arn,
            "DestinationStatus": if is_enabling { "ENABLING" } else { "ACTIVE" },
            "DestinationStatusDescription": description,
            PRECISION: precision,
        }))
    }));
    // Terraform waits for this status when it destroys a destination.
    list.extend(disabled.map(|arn| json!({"StreamArn": arn, "DestinationStatus": "DISABLED"})));
    json!({"TableName": table, "KinesisDataStreamDestinations": list}).to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_destination_needs_the_rights_to_call_out_and_to_read_all_items() {
        let on_stream = ListTriggers::new("songs").into();
        let call =
            KinesisCall { kind: Enable, on_stream, stream_arn: String::new(), precision: None };
        let Scope::Needs(demands) = call.scope() else { panic!("expected several needs") };
        assert!(demands.iter().all(|it| it.need.resource.table_name() == Some("songs")));
        let found: Vec<_> =
            demands.iter().map(|it| (it.need.action.to_string(), it.needs_allow)).collect();
        let expected = [
            ("dynamodb:EnableKinesisStreamingDestination", true),
            ("stator:ManageTriggers", true),
            ("dynamodb:Scan", true),
            ("dynamodb:GetRecords", false),
        ];
        assert_eq!(found, expected.map(|(action, needs_allow)| (action.to_owned(), needs_allow)));
    }
}
