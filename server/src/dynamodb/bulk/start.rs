//! ExportTableToPointInTime, ImportTable and StartBulkPutItems.

use serde_json::{Map, Value};
use stator_model::api::CreateTable;
use stator_model::error::ErrorCode;
use stator_model::{Error, Result};

use super::{EXPORT, Kind};
use crate::backups::Backups;
use crate::bulk::{BulkRecord, Csv, Input, Location, Request};
use crate::context::CallContext;
use crate::dynamodb::error::Refusal;
use crate::dynamodb::fields::Fields;
use crate::dynamodb::restores::invalid_request;
use crate::dynamodb::schema::invalid;
use crate::dynamodb::{Region, backups, tables};
use crate::exports::Window;

/// The most bytes of a request, because its job's record repeats it.
const BODY_BYTES_MAX: usize = 32 << 10;

/// The request for a new job.
#[derive(Debug)]
pub(super) struct Start {
    parameters: Value,
    order: Order,
}

#[derive(Debug)]
enum Order {
    Export(Location, Window),
    /// The table, its options, and its items.
    Import(Box<CreateTable>, String, Input),
    BulkPut(Input),
}

fn unsupported(what: &str) -> Error {
    Error::validation(format!("Stator does not support {what}"))
}

/// The members of a request that are not null.
fn parameters(body: &[u8]) -> Result<Value> {
    if body.len() > BODY_BYTES_MAX {
        return Err(Error::validation(format!(
            "The request is larger than {BODY_BYTES_MAX} bytes"
        )));
    }
    let mut members: Map<_, _> = serde_json::from_slice(body).map_err(invalid_request)?;
    members.retain(|_, value: &mut Value| !value.is_null());
    Ok(members.into())
}

fn location(fields: &mut Fields<'_>, prefix: &str) -> Result<Location> {
    let [bucket, prefix] = ["S3Bucket", prefix].map(|it| fields.text(it).unwrap_or_default());
    let is_of_name = |it: char| it.is_ascii_alphanumeric() || ".-_".contains(it);
    if !bucket.starts_with(|it: char| it.is_ascii_alphanumeric()) || !bucket.chars().all(is_of_name)
    {
        return Err(invalid("S3Bucket is not the name of a bucket"));
    }
    if fields.text_is("S3SseAlgorithm", "KMS") || fields.has("S3SseKmsKeyId") {
        return Err(unsupported(
            "the S3SseAlgorithm KMS: set the encryption of the bucket instead",
        ));
    }
    Ok(Location { bucket, prefix })
}

fn refuse_ion(fields: &Fields<'_>, name: &str) -> Result<()> {
    if fields.text_is(name, "ION") {
        Err(unsupported("the format ION: use DYNAMODB_JSON"))
    } else {
        Ok(())
    }
}

impl Start {
    /// Each of these readers also returns the table's name.
    pub(super) fn export(fields: &mut Fields<'_>, body: &[u8]) -> Result<(String, Self)> {
        let parameters = parameters(body)?;
        if !parameters["TableArn"].as_str().is_some_and(|arn| arn.starts_with("arn:")) {
            return Err(invalid("tableArn is not a valid ARN"));
        }
        refuse_ion(fields, "ExportFormat")?;
        if fields.has("FilterSpecification") {
            return Err(unsupported("the parameter FilterSpecification"));
        }
        let changes = fields.structure("IncrementalExportSpecification");
        let window = match (fields.is("ExportType", "INCREMENTAL_EXPORT"), changes) {
            (false, None) => Window::Moment(fields.time_ms("ExportTime")),
            (false, Some(_)) => {
                return Err(invalid_request(
                    "IncrementalExportSpecification needs the ExportType INCREMENTAL_EXPORT",
                ));
            }
            (true, changes) => {
                let mut changes = changes.unwrap_or_default();
                let from_ms = changes.time_ms("ExportFromTime").ok_or_else(|| {
                    invalid_request(
                        "ExportFromTime must be provided in IncrementalExportSpecification",
                    )
                })?;
                let has_old_items = !changes.is("ExportViewType", "NEW_IMAGE");
                Window::Changes {
                    from_ms,
                    until_ms: changes.time_ms("ExportToTime"),
                    has_old_items,
                }
            }
        };
        let order = Order::Export(location(fields, "S3Prefix")?, window);
        Ok((fields.text("TableArn").unwrap_or_default(), Self { parameters, order }))
    }

    pub(super) fn import(fields: &mut Fields<'_>, body: &[u8]) -> Result<(String, Self)> {
        let parameters = parameters(body)?;
        refuse_ion(fields, "InputFormat")?;
        let from =
            location(&mut fields.structure("S3BucketSource").unwrap_or_default(), "S3KeyPrefix")?;
        let csv = fields.structure("InputFormatOptions").and_then(|mut it| it.structure("Csv"));
        let csv = match (fields.is("InputFormat", "CSV"), csv) {
            (false, None) => None,
            (false, Some(_)) => {
                return Err(invalid_request("InputFormatOptions needs the InputFormat CSV"));
            }
            (true, csv) => {
                let mut csv = csv.unwrap_or_default();
                let separator = match csv.text("Delimiter").as_deref().unwrap_or(",").as_bytes() {
                    [separator @ (b',' | b';' | b':' | b'|' | b'\t' | b' ')] => *separator,
                    _ => return Err(invalid("Delimiter must be one of , ; : | tab and space")),
                };
                Some(Csv { separator, header: csv.texts("HeaderList") })
            }
        };
        let mut table = fields.structure("TableCreationParameters").unwrap_or_default();
        let (create, options) = tables::create_table(&mut table)?;
        create.validate()?;
        let (name, load) = (create.table_name.clone(), Input { from, csv, ..Input::default() });
        Ok((
            name,
            Self { parameters, order: Order::Import(create.into(), options.to_json()?, load) },
        ))
    }

    pub(super) fn bulk_put(fields: &mut Fields<'_>, body: &[u8]) -> Result<(String, Self)> {
        let parameters = parameters(body)?;
        let [mut input, mut output] = ["InputS3Configuration", "OutputS3Configuration"]
            .map(|it| fields.structure(it).unwrap_or_default());
        refuse_ion(&input, "InputFormat")?;
        let reports_errors = output.texts("OutputType").iter().any(|kind| kind == "ERROR");
        let load = Input {
            from: location(&mut input, "S3KeyPrefix")?,
            csv: None,
            errors_to: reports_errors.then(|| location(&mut output, "S3KeyPrefix")).transpose()?,
            units_max: fields.long("MaxWriteRequestUnits").map(i64::unsigned_abs),
        };
        Ok((fields.table_name(), Self { parameters, order: Order::BulkPut(load) }))
    }

    /// Starts the job, or finds the one that the same request has started.
    pub(super) async fn run(
        &self,
        kind: &Kind,
        (table_name, region): (&str, Region<'_>),
        backups: &Backups,
        cx: &CallContext,
    ) -> Result<BulkRecord, Refusal> {
        match backups.earlier_bulk_job(kind.name, &self.parameters, cx).await? {
            Some(it) if it.parameters == self.parameters && it.table_name == table_name => {
                return Ok(it);
            }
            Some(_) => {
                let text = "conflict: Duplicate request detected with conflicting parameters";
                return Err(Refusal::Named(kind.conflict, format!("{} {text}", kind.title)));
            }
            None => {}
        }
        let (table_arn, parameters) = (region.table_arn(table_name), self.parameters.clone());
        let request = Request { table_name: table_name.to_owned(), table_arn, parameters };
        let started = match &self.order {
            Order::Export(to, window) => {
                backups.start_export(request, (to.clone(), *window), cx).await
            }
            Order::Import(create, options, load) => {
                backups.start_import(request, (&**create, options.clone(), load.clone()), cx).await
            }
            Order::BulkPut(load) => backups.start_bulk_put(request, load.clone(), cx).await,
        };
        started.map_err(|error| match error.code() {
            _ if kind.name != EXPORT.name => error.into(),
            Some(ErrorCode::TableNotFound) => {
                let arn = self.parameters["TableArn"].as_str().unwrap_or(table_name);
                backups::refusal(crate::backups::table_not_found(arn))
            }
            Some(ErrorCode::InvalidRestoreTime) => {
                Refusal::Named("InvalidExportTimeException", error.message().to_owned())
            }
            _ => backups::refusal(error),
        })
    }
}
