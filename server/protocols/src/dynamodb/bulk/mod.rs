//! The operations on exports, imports and bulk puts. `start` reads the requests for new ones, and
//! `describe` writes the answers.

mod describe;
mod start;

use serde_json::{Value, json};
use stator_model::api::OperationKind;
use stator_model::policy::{self, Need, Resource};
use stator_model::{ErrorKind, Result};
use stator_server_control::backups::Backups;
use stator_server_control::backups::record::Stored;
use stator_server_control::bulk::{BulkRecord, JobKind, JobQuery};
use stator_server_data::context::CallContext;

use self::start::Start;
use super::Region;
use super::error::Refusal;
use super::fields::Fields;

/// The names that differ between the three kinds of jobs.
#[derive(Debug)]
struct Kind {
    job: JobKind,
    description: &'static str,
    not_found: &'static str,
    conflict: &'static str,
    /// The parameter for the size of a page.
    limit: &'static str,
    list: &'static str,
}

const EXPORT: Kind = Kind {
    job: JobKind::EXPORT,
    description: "ExportDescription",
    not_found: "ExportNotFoundException",
    conflict: "ExportConflictException",
    limit: "MaxResults",
    list: "ExportSummaries",
};
const IMPORT: Kind = Kind {
    job: JobKind::IMPORT,
    description: "ImportTableDescription",
    not_found: "ImportNotFoundException",
    conflict: "ImportConflictException",
    limit: "PageSize",
    list: "ImportSummaryList",
};
const BULK_PUT: Kind = Kind {
    job: JobKind::BULK_PUT,
    description: "BulkOperationDescription",
    not_found: "ResourceNotFoundException",
    conflict: "IdempotentParameterMismatchException",
    limit: "MaxResults",
    list: "BulkOperationsSummaryList",
};

/// A request about a job.
#[derive(Debug)]
pub(super) struct BulkCall {
    kind: &'static Kind,
    pub(super) table_name: Option<String>,
    action: Action,
}

#[derive(Debug)]
enum Action {
    Start(Box<Start>),
    /// Describes the job with this ARN.
    Describe(String),
    Cancel(String),
    List {
        limit: Option<u32>,
        next_token: Option<String>,
    },
}

impl BulkCall {
    /// Parses a request. Returns `None` if the operation is of another kind.
    ///
    /// # Errors
    /// `ValidationException` if a parameter is invalid or unsupported.
    pub(super) fn read(
        operation: OperationKind,
        fields: &mut Fields<'_>,
        body: &[u8],
    ) -> Result<Option<Self>> {
        use OperationKind as It;
        let start = |kind, (table_name, start)| Self {
            kind,
            table_name: Some(table_name),
            action: Action::Start(Box::new(start)),
        };
        Ok(Some(match operation {
            It::ExportTableToPointInTime => start(&EXPORT, Start::export(fields, body)?),
            It::ImportTable => start(&IMPORT, Start::import(fields, body)?),
            It::StartBulkPutItems => start(&BULK_PUT, Start::bulk_put(fields, body)?),
            It::DescribeExport => Self::by_arn(&EXPORT, fields, Action::Describe)?,
            It::DescribeImport => Self::by_arn(&IMPORT, fields, Action::Describe)?,
            It::DescribeBulkOperation => Self::by_arn(&BULK_PUT, fields, Action::Describe)?,
            It::CancelBulkOperation => Self::by_arn(&BULK_PUT, fields, Action::Cancel)?,
            It::ListExports => Self::list(&EXPORT, fields),
            It::ListImports => Self::list(&IMPORT, fields),
            It::ListBulkOperations => Self::list(&BULK_PUT, fields),
            _ => return Ok(None),
        }))
    }

    fn by_arn(
        kind: &'static Kind,
        fields: &mut Fields<'_>,
        action: fn(String) -> Action,
    ) -> Result<Self> {
        let arn = fields.text(&format!("{}Arn", kind.job.title)).unwrap_or_default();
        let table_name = Some(kind.job.split_arn(&arn)?.0.to_owned());
        Ok(Self { kind, table_name, action: action(arn) })
    }

    fn list(kind: &'static Kind, fields: &mut Fields<'_>) -> Self {
        let action =
            Action::List { limit: fields.number(kind.limit), next_token: fields.text("NextToken") };
        Self { kind, table_name: fields.text("TableArn"), action }
    }

    /// The permissions for this call of `operation`.
    pub(super) fn needs(&self, operation: OperationKind) -> Vec<Need<'_>> {
        let of_table = |it: OperationKind| it.need(self.table_name.as_deref());
        let (own, read) =
            (of_table(operation), Need::new(policy::Action::READ_STORE, Resource::Cluster));
        match operation {
            OperationKind::ImportTable => vec![own, read],
            OperationKind::StartBulkPutItems => vec![own, of_table(OperationKind::PutItem), read],
            _ => vec![own],
        }
    }

    /// Executes the request and writes the answer.
    ///
    /// # Errors
    /// The operation fails.
    pub(super) async fn answer(
        &self,
        backups: &Backups,
        region: Region<'_>,
        cx: &CallContext,
    ) -> Result<Vec<u8>, Refusal> {
        let kind = self.kind;
        let answer = match &self.action {
            Action::Start(start) => {
                let table_name = self.table_name.as_deref().unwrap_or_default();
                let record = start.run(kind, (table_name, region), backups, cx).await?;
                json!({kind.description: describe::whole(kind, &record)})
            }
            Action::Describe(arn) => {
                let stored = self.find(arn, backups, cx).await?;
                json!({kind.description: describe::whole(kind, &stored.0)})
            }
            Action::Cancel(arn) => {
                let stored = self.find(arn, backups, cx).await?;
                describe::members(kind, &backups.cancel_bulk_job(stored, cx).await?, &[])
            }
            Action::List { limit, next_token } => {
                let (table_name, next_token) = (self.table_name.as_deref(), next_token.as_deref());
                let query = JobQuery { table_name, limit: *limit, next_token };
                let page = backups.list_bulk_jobs(kind.job, query, cx).await?;
                let summaries = page.records.iter().map(|it| describe::summary(kind, it));
                let mut answer = json!({kind.list: summaries.collect::<Value>()});
                if let Some(token) = page.next_token {
                    answer["NextToken"] = token.into();
                }
                answer
            }
        };
        Ok(answer.to_string().into_bytes())
    }

    async fn find(
        &self,
        arn: &str,
        backups: &Backups,
        cx: &CallContext,
    ) -> Result<Stored<BulkRecord>, Refusal> {
        backups.find_bulk_job(self.kind.job, arn, cx).await.map_err(|error| match error.kind() {
            ErrorKind::ResourceNotFound => {
                Refusal::Named(self.kind.not_found, error.message().to_owned())
            }
            _ => error.into(),
        })
    }
}
