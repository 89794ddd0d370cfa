//! DynamoDB's API over HTTP, as its SDKs speak it: JSON 1.0, with the operation in the header `X-Amz-Target`.
//!
//! It shares the node's client port with gRPC. `listener::http` answers `POST /` over HTTP/1.1 and HTTP/2, after the same admission control, and
//! this module translates. A request takes these steps:
//!
//! 1. `reader` reads the body into a [`Document`](stator_model::shape::Document), guided by the generated shape of the operation ([`stator_model::shape`]). A value of the
//!    wrong JSON type ends the request with a `SerializationException`.
//! 2. [`check`] compares it with the bounds in the shape, and reports all violations together.
//! 3. `items`, `legacy` and `streams` convert it to a request of [`stator_model::api`]. `partiql` does so with statements, once it has their table.
//!    The node answers that request as it answers gRPC: `NodeParts::answer`.
//! 4. `table_call` does the operations on a table, which has settings and tags that the typed API does not have. `tables` and `schema` read
//!    their parameters, and `changing` adjusts the table description in the answer to a change.
//! 5. `answer`, `streams` and `description` write the answer as JSON, `error` an error.
//!    `region` puts the client's region into its ARNs.
//!
//! `operations` lists which operations are supported, which report a disabled feature, and which are refused.
//!
//! `docs/guide/dynamodb-api.md` lists what works.

mod answer;
mod arns;
mod capacity;
mod changing;
mod description;
mod encryption;
mod error;
mod fields;
mod fuzz;
mod items;
mod legacy;
mod local_counts;
mod operations;
mod options;
mod order;
mod partiql;
mod policies;
mod reader;
mod region;
mod replica_updates;
mod schema;
mod streams;
mod table_call;
mod tables;
mod tags;
#[cfg(test)]
mod tests;
mod value;

use serde_json::{Value, json};
use stator_model::api::{Answer, DescribeTimeToLive, Request, ReturnConsumedCapacity};
use stator_model::legacy::LegacyParameters;
use stator_model::shape::check;
use stator_model::{Error, Result};
use stator_proto::operation::Effect;

use self::arns::TableArns;
pub(crate) use self::error::Refusal;
use self::fields::Fields;
pub use self::fuzz::fuzz_request;
use self::policies::PolicyCall;
use self::region::GivenArn;
pub(crate) use self::region::Region;
use self::table_call::TableCall;
use crate::context::CallContext;
use crate::parts::NodeParts;

/// A parsed DynamoDB request.
#[derive(Debug)]
pub(crate) struct Call<'a> {
    operation: &'a str,
    work: Work,
    /// The request's legacy parameters, which affect error texts.
    legacy: LegacyParameters,
    /// Whether the answer reports the consumed capacity.
    pub(crate) capacity: ReturnConsumedCapacity,
    /// The table ARNs that the request used. The answer repeats them instead of the table names.
    arns: TableArns,
    /// How the request named its stream, if it has one.
    stream: Option<GivenArn>,
}

/// Facts about the client, from the HTTP headers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientInfo<'a> {
    /// The address that the client uses for this endpoint.
    pub(crate) host: &'a str,
    /// The region that the client signs requests for.
    pub(crate) region: Region<'a>,
}

/// The work needed to answer a call.
#[derive(Debug)]
enum Work {
    /// An answer that needs no database.
    Constant(Value),
    /// Returns the address of this endpoint, for SDKs that discover endpoints.
    Endpoints,
    Request(Request),
    Table(TableCall),
    Policy(PolicyCall),
    Statement(partiql::Execution),
    Statements(partiql::Batch),
}

impl<'a> Call<'a> {
    /// Reads a request.
    ///
    /// # Errors
    /// DynamoDB's error for an unknown operation, a malformed body or a violated constraint.
    pub(crate) fn read(target: Option<&'a str>, body: &[u8]) -> Result<Self, Refusal> {
        let (operation, shape) = match operations::named(target) {
            Ok(found) => found,
            // DynamoDB reports invalid JSON before an unknown operation.
            Err(_) if !body.is_empty() && !reader::is_json(body) => return Err(reader::not_json()),
            Err(error) => return Err(error.into()),
        };
        let (fields, arns) = reader::read(shape, body)?;
        streams::check_arn(operation, &fields)?;
        check(operation, &fields)?;
        let mut fields = Fields::new(fields);
        let capacity = fields.text("ReturnConsumedCapacity");
        let capacity = capacity.and_then(|name| ReturnConsumedCapacity::from_name(&name));
        let converted = convert(operation, fields);
        let (mut work, legacy) = converted.map_err(|error| error::of_request(operation, error))?;
        let stream = match &mut work {
            Work::Request(request) => GivenArn::take(request),
            _ => None,
        };
        Ok(Self { operation, work, legacy, capacity: capacity.unwrap_or_default(), arns, stream })
    }

    /// Whether the call reads or writes.
    pub(crate) fn effect(&self) -> Effect {
        let is_read = match &self.work {
            Work::Constant(_) | Work::Endpoints | Work::Policy(_) => true,
            Work::Request(request) | Work::Table(TableCall { request, .. }) => {
                return Effect::of(request);
            }
            Work::Statement(statement) => statement.is_read(),
            Work::Statements(batch) => batch.is_read(),
        };
        if is_read { Effect::Read } else { Effect::Write }
    }

    /// Executes the request and writes the answer.
    ///
    /// # Errors
    /// The operation fails. The error has DynamoDB's wording.
    pub(crate) async fn answer(
        &self,
        node: &NodeParts,
        client: ClientInfo<'_>,
        body_bytes: usize,
        cx: &CallContext,
    ) -> Result<Vec<u8>, Refusal> {
        let body = match &self.work {
            Work::Constant(answer) => return Ok(answer.to_string().into_bytes()),
            Work::Endpoints => {
                let endpoint = json!({"Address": client.host, "CachePeriodInMinutes": 1440});
                return Ok(json!({"Endpoints": [endpoint]}).to_string().into_bytes());
            }
            Work::Table(call) => {
                return call.answer(self.operation, node, client.region, body_bytes, cx).await;
            }
            Work::Policy(call) => {
                return Err(call.refusal(self.operation, node, body_bytes, cx).await);
            }
            Work::Request(request) => match run(request, node, body_bytes, cx).await {
                Ok(answer) => {
                    let written = self.write(request, answer, node, client, cx).await;
                    written.map_err(unwritable)
                }
                Err(error) => Err(match &self.stream {
                    Some(stream) => stream.restore_error(error),
                    None => self.legacy.reword(error),
                }),
            },
            Work::Statement(statement) => statement.answer(node, body_bytes, cx).await,
            Work::Statements(batch) => batch.answer(node, body_bytes, cx).await,
        };
        body.map_err(|error| error::worded(self.operation, error).into())
    }

    async fn write(
        &self,
        request: &Request,
        mut answer: Answer,
        node: &NodeParts,
        client: ClientInfo<'_>,
        cx: &CallContext,
    ) -> serde_json::Result<Vec<u8>> {
        client.region.set_in_answer(&mut answer);
        if let Some(stream) = &self.stream {
            stream.restore(&mut answer);
        }
        if let (Request::GetRecords(request), Answer::GetRecords(answer)) = (request, &answer) {
            let view = node.service.view_of_stream(&request.shard_iterator, cx).await;
            return streams::write_records(answer, view, client.region.name());
        }
        let mut consumed = cx.consumed_capacity();
        self.arns.restore(&mut answer);
        self.arns.restore_consumed(&mut consumed);
        answer::write(self.operation, Some(request), &answer, &consumed)
    }
}

/// Runs a request. A filter on a secondary index follows DynamoDB's rules here, which differ from the typed API's.
async fn run(
    request: &Request,
    node: &NodeParts,
    bytes: usize,
    cx: &CallContext,
) -> Result<Answer> {
    if let Request::Scan(scan) = request
        && scan.index_name.is_some()
        && scan.filter_expression.is_some()
        && let Ok(table) = node.service.table(&scan.table_name, cx).await
        && let Some(scan) = scan.with_index_filter(table.schema())
    {
        return scan.filter(node.answer(&scan.unfiltered, bytes, cx).await?);
    }
    let answer = node.answer(request, bytes, cx).await?;
    if let Request::Query(query) = request
        && query.index_name.is_some()
        && query.filter_expression.is_some()
    {
        // Every other error of a query takes precedence, so this check comes after running it.
        let table = node.service.table(&query.table_name, cx).await?;
        query.check_index_filter(table.schema(), &table.global_indexes())?;
    }
    Ok(answer)
}

/// Converts a failure to serialize the answer, such as an undecodable item, to an internal error.
#[expect(clippy::needless_pass_by_value, reason = "map_err passes it by value")]
fn unwritable(error: serde_json::Error) -> Error {
    Error::internal(format!("The answer cannot be written: {error}"))
}

/// Converts a request's fields to `Work`, and also returns its legacy parameters. The checks run in DynamoDB's order,
/// so that the same error comes first.
fn convert(operation: &str, mut fields: Fields<'_>) -> Result<(Work, LegacyParameters)> {
    order::check_written(operation, &fields)?;
    legacy::refuse_mixing(&fields)?;
    order::check_placeholders(&fields)?;
    let start_key = order::take_invalid_start_key(&mut fields)?;
    let choice = order::unknown_choice(&fields);
    let legacy = legacy::take(&mut fields);
    let mut work = convert_others(operation, fields)?;
    let legacy = legacy?;
    if let Work::Request(request) = &mut work {
        legacy::convert(request, &legacy)?;
        if let Some(error) = choice {
            return Err(error);
        }
        if let Some(error) = start_key {
            let error = request.validate().err().unwrap_or_else(|| request.first_error(error));
            return Err(legacy.reword(error));
        }
    }
    Ok((work, legacy))
}

/// Converts the parameters that are not legacy ones.
fn convert_others(operation: &str, mut fields: Fields<'_>) -> Result<Work> {
    if let Some(answer) = operations::constant(operation) {
        return Ok(Work::Constant(answer));
    }
    if operation == policies::GET || policies::CHANGES.contains(&operation) {
        return PolicyCall::read(&mut fields).map(Work::Policy);
    }
    if let Some(call) = TableCall::read(operation, &mut fields)? {
        return Ok(Work::Table(call));
    }
    Ok(Work::Request(match operation {
        "PutItem" => items::put_item(fields)?.into(),
        "GetItem" => items::get_item(fields)?.into(),
        "UpdateItem" => items::update_item(fields)?.into(),
        "DeleteItem" => items::delete_item(fields)?.into(),
        "Query" => items::query(fields)?.into(),
        "Scan" => items::scan(fields)?.into(),
        "BatchGetItem" => items::batch_get_item(fields)?.into(),
        "BatchWriteItem" => items::batch_write_item(fields)?.into(),
        "ExecuteStatement" => return partiql::Execution::read(fields).map(Work::Statement),
        "BatchExecuteStatement" => return partiql::Batch::read(fields).map(Work::Statements),
        "ListTables" => tables::list_tables(fields).into(),
        "UpdateTimeToLive" => tables::update_time_to_live(fields).into(),
        "DescribeTimeToLive" => DescribeTimeToLive { table_name: fields.table_name() }.into(),
        "ListStreams" => streams::list_streams(fields).into(),
        "DescribeStream" => streams::describe_stream(fields)?.into(),
        "GetShardIterator" => streams::get_shard_iterator(fields)?.into(),
        "GetRecords" => streams::get_records(fields).into(),
        "DescribeEndpoints" => return Ok(Work::Endpoints),
        _ => return Err(operations::refused(operation)),
    }))
}
