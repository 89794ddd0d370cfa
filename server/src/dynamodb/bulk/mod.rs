//! The operations on exports, imports and bulk puts. `start` reads the requests for new ones, and
//! `describe` writes the answers.

mod describe;
mod start;

use serde_json::{Value, json};
use stator_model::api::OperationKind;
use stator_model::policy::{self, Need, Resource};
use stator_model::stream::split_arn;
use stator_model::{Error, Result};

use self::start::Start;
use super::Region;
use super::error::Refusal;
use super::fields::Fields;
use crate::backups::Backups;
use crate::backups::record::Stored;
use crate::bulk::{BulkRecord, Work};
use crate::context::CallContext;

/// The names that differ between the three kinds of jobs.
#[derive(Debug)]
struct Kind {
    /// The word in its ARNs.
    name: &'static str,
    /// The start of the names of its members.
    title: &'static str,
    description: &'static str,
    not_found: &'static str,
    conflict: &'static str,
    /// The parameter for the size of a page, and its default.
    limit: (&'static str, u32),
    list: &'static str,
}

const EXPORT: Kind = Kind {
    name: Work::EXPORT,
    title: "Export",
    description: "ExportDescription",
    not_found: "ExportNotFoundException",
    conflict: "ExportConflictException",
    limit: ("MaxResults", 25),
    list: "ExportSummaries",
};
const IMPORT: Kind = Kind {
    name: Work::IMPORT,
    title: "Import",
    description: "ImportTableDescription",
    not_found: "ImportNotFoundException",
    conflict: "ImportConflictException",
    limit: ("PageSize", 25),
    list: "ImportSummaryList",
};
const BULK_PUT: Kind = Kind {
    name: Work::BULK_PUT,
    title: "BulkOperation",
    description: "BulkOperationDescription",
    not_found: "ResourceNotFoundException",
    conflict: "IdempotentParameterMismatchException",
    limit: ("MaxResults", 10),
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
    Describe {
        id: String,
    },
    Cancel {
        id: String,
    },
    /// The newest jobs whose tokens are lower than `before`.
    List {
        limit: u32,
        before: Option<String>,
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
            It::DescribeExport => Self::by_arn(&EXPORT, fields, |id| Action::Describe { id })?,
            It::DescribeImport => Self::by_arn(&IMPORT, fields, |id| Action::Describe { id })?,
            It::DescribeBulkOperation => {
                Self::by_arn(&BULK_PUT, fields, |id| Action::Describe { id })?
            }
            It::CancelBulkOperation => Self::by_arn(&BULK_PUT, fields, |id| Action::Cancel { id })?,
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
        let arn = fields.text(&format!("{}Arn", kind.title)).unwrap_or_default();
        let path = split_arn(&arn).map_or("", |(_, path)| path);
        match path.split('/').collect::<Vec<_>>()[..] {
            [table, name, id] if name == kind.name && !table.is_empty() && !id.is_empty() => {
                Ok(Self { kind, table_name: Some(table.to_owned()), action: action(id.to_owned()) })
            }
            _ => Err(Error::validation(format!("Invalid {} ARN", kind.title))),
        }
    }

    fn list(kind: &'static Kind, fields: &mut Fields<'_>) -> Self {
        let limit = fields.number(kind.limit.0).unwrap_or(kind.limit.1);
        let action = Action::List { limit, before: fields.text("NextToken") };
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
            Action::Describe { id } => {
                json!({kind.description: describe::whole(kind, &self.find(id, backups, cx).await?.0)})
            }
            Action::Cancel { id } => {
                let cancelled =
                    backups.cancel_bulk_job(self.find(id, backups, cx).await?, cx).await?;
                describe::members(kind, &cancelled, &[])
            }
            Action::List { limit, before } => {
                let mut all = backups.all::<BulkRecord>(cx).await?;
                all.retain(|it| {
                    self.has(&it.0) && before.as_ref().is_none_or(|before| token(&it.0) < *before)
                });
                let page: Vec<_> = all.iter().rev().take(*limit as usize).map(|it| &it.0).collect();
                let summaries = page.iter().map(|it| describe::summary(kind, it));
                let mut answer = json!({kind.list: summaries.collect::<Value>()});
                if let Some(last) = page.last().filter(|_| page.len() < all.len()) {
                    answer["NextToken"] = token(last).into();
                }
                answer
            }
        };
        Ok(answer.to_string().into_bytes())
    }

    /// Whether a job is of the call's kind and table.
    fn has(&self, record: &BulkRecord) -> bool {
        record.work.name() == self.kind.name
            && self.table_name.as_ref().is_none_or(|name| *name == record.table_name)
    }

    async fn find(
        &self,
        id: &str,
        backups: &Backups,
        cx: &CallContext,
    ) -> Result<Stored<BulkRecord>, Refusal> {
        let found = backups.read::<BulkRecord>(id, cx).await?.filter(|stored| self.has(&stored.0));
        found.ok_or_else(|| {
            Refusal::Named(self.kind.not_found, format!("{} not found: {id}", self.kind.title))
        })
    }
}

/// The position of a job in a list. SDKs demand at least 112 hexadecimal digits.
fn token(record: &BulkRecord) -> String {
    format!("{:0<112}", record.id.replace('-', ""))
}
