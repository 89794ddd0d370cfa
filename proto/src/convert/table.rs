//! Converts the operations on tables.

use stator_model::api::{self, StreamSwitch};
use stator_model::error::{Error, Result};
use stator_model::schema::{LatestStream, StreamView, TableDescription, TableStatus};

use super::{broken_answer, missing, unknown_value};
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    CreateTableRequest => CreateTableResponse,
    DescribeTableRequest => DescribeTableResponse,
    ListTablesRequest => ListTablesResponse,
    UpdateTableRequest => UpdateTableResponse,
    DeleteTableRequest => DeleteTableResponse,
    CreateTableWithCopiesRequest,
}

impl From<TableStatus> for v1::TableStatus {
    fn from(status: TableStatus) -> Self {
        match status {
            TableStatus::Creating => Self::Creating,
            TableStatus::Active => Self::Active,
            TableStatus::Updating => Self::Updating,
            TableStatus::Deleting => Self::Deleting,
            // Send any status that the protobuf enum lacks as `Unspecified`.
            _ => Self::Unspecified,
        }
    }
}

impl From<StreamView> for v1::StreamView {
    fn from(view: StreamView) -> Self {
        match view {
            StreamView::KeysOnly => Self::KeysOnly,
            StreamView::NewImage => Self::NewImage,
            StreamView::OldImage => Self::OldImage,
            StreamView::NewAndOldImages => Self::NewAndOldImages,
            StreamView::ImagesAndConflicts => Self::ImagesAndConflicts,
        }
    }
}

/// Converts a protobuf enum value to a `StreamView`. `None` if it is unspecified or unknown.
#[must_use]
pub fn stream_view(view: i32) -> Option<StreamView> {
    match v1::StreamView::try_from(view) {
        Ok(v1::StreamView::KeysOnly) => Some(StreamView::KeysOnly),
        Ok(v1::StreamView::NewImage) => Some(StreamView::NewImage),
        Ok(v1::StreamView::OldImage) => Some(StreamView::OldImage),
        Ok(v1::StreamView::NewAndOldImages) => Some(StreamView::NewAndOldImages),
        Ok(v1::StreamView::ImagesAndConflicts) => Some(StreamView::ImagesAndConflicts),
        Ok(v1::StreamView::Unspecified) | Err(_) => None,
    }
}

impl From<StreamSwitch> for v1::StreamSpecification {
    fn from(switch: StreamSwitch) -> Self {
        let view = match switch {
            StreamSwitch::On(view) => Some(v1::StreamView::from(view)),
            StreamSwitch::Off => None,
        };
        Self { stream_enabled: view.is_some(), view: view.unwrap_or_default().into() }
    }
}

impl TryFrom<v1::StreamSpecification> for StreamSwitch {
    type Error = Error;

    fn try_from(given: v1::StreamSpecification) -> Result<Self> {
        let is_given = given.view != i32::from(v1::StreamView::Unspecified);
        match (given.stream_enabled, stream_view(given.view)) {
            (true, Some(view)) => Ok(Self::On(view)),
            (false, None) if !is_given => Ok(Self::Off),
            (true, None) if is_given => {
                let names = "NEW_IMAGE, OLD_IMAGE, NEW_AND_OLD_IMAGES, KEYS_ONLY";
                Err(unknown_value(given.view, "streamSpecification.streamViewType", names))
            }
            (true, None) => Err(Error::validation(
                "One or more parameter values were invalid: StreamViewType must be set when a stream is enabled",
            )),
            (false, _) => Err(Error::validation(
                "One or more parameter values were invalid: StreamViewType must not be set when a stream is disabled",
            )),
        }
    }
}

impl From<LatestStream> for v1::LatestStream {
    fn from(stream: LatestStream) -> Self {
        Self {
            stream_arn: stream.stream_arn,
            stream_label: stream.stream_label,
            view: v1::StreamView::from(stream.view).into(),
            is_on: stream.is_on,
        }
    }
}

impl TryFrom<v1::LatestStream> for LatestStream {
    type Error = Error;

    fn try_from(stream: v1::LatestStream) -> Result<Self> {
        Ok(Self {
            stream_arn: stream.stream_arn,
            stream_label: stream.stream_label,
            view: stream_view(stream.view).ok_or_else(|| broken_answer("unknown stream view"))?,
            is_on: stream.is_on,
        })
    }
}

impl From<TableDescription> for v1::TableDescription {
    fn from(table: TableDescription) -> Self {
        Self {
            table_name: table.table_name,
            table_id: table.table_id,
            status: v1::TableStatus::from(table.status).into(),
            key_schema: Some(table.key_schema.into()),
            partitions: table.partitions,
            created_ms: table.created_ms,
            item_count: table.item_count,
            size_bytes: table.size_bytes,
            deletion_protection: table.deletion_protection,
            latest_stream: table.latest_stream.map(Into::into),
            replicas: table.replicas.into_iter().map(Into::into).collect(),
            global_indexes: table.global_indexes.into_iter().map(Into::into).collect(),
        }
    }
}

/// An invalid table description causes an internal error, not a validation error, because only
/// servers send descriptions.
impl TryFrom<v1::TableDescription> for TableDescription {
    type Error = Error;

    fn try_from(table: v1::TableDescription) -> Result<Self> {
        let status = match v1::TableStatus::try_from(table.status) {
            Ok(v1::TableStatus::Creating) => TableStatus::Creating,
            Ok(v1::TableStatus::Active) => TableStatus::Active,
            Ok(v1::TableStatus::Updating) => TableStatus::Updating,
            Ok(v1::TableStatus::Deleting) => TableStatus::Deleting,
            Ok(v1::TableStatus::Unspecified) | Err(_) => {
                return Err(broken_answer("unknown table status"));
            }
        };
        let schema =
            table.key_schema.ok_or_else(|| broken_answer("the table has no key schema"))?;
        Ok(Self {
            table_name: table.table_name,
            table_id: table.table_id,
            status,
            key_schema: schema.try_into().map_err(|error: Error| broken_answer(error.message()))?,
            partitions: table.partitions,
            created_ms: table.created_ms,
            item_count: table.item_count,
            size_bytes: table.size_bytes,
            deletion_protection: table.deletion_protection,
            latest_stream: table.latest_stream.map(TryInto::try_into).transpose()?,
            replicas: table.replicas.into_iter().map(TryInto::try_into).collect::<Result<_>>()?,
            global_indexes: table
                .global_indexes
                .into_iter()
                .map(TryInto::try_into)
                .collect::<Result<_>>()?,
        })
    }
}

impl From<api::CreateTable> for v1::CreateTableRequest {
    fn from(request: api::CreateTable) -> Self {
        Self {
            table_name: request.table_name,
            key_schema: Some(request.key_schema.into()),
            partitions: request.partitions,
            deletion_protection: request.deletion_protection,
            stream: request.stream.map(|view| StreamSwitch::On(view).into()),
            global_indexes: request.global_indexes.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::CreateTableRequest> for api::CreateTable {
    type Error = Error;

    fn try_from(request: v1::CreateTableRequest) -> Result<Self> {
        let stream = request.stream.map(StreamSwitch::try_from).transpose()?;
        Ok(Self {
            table_name: request.table_name,
            key_schema: request.key_schema.ok_or_else(|| missing("keySchema"))?.try_into()?,
            partitions: request.partitions,
            deletion_protection: request.deletion_protection,
            stream: stream.and_then(|stream| match stream {
                StreamSwitch::On(view) => Some(view),
                StreamSwitch::Off => None,
            }),
            global_indexes: request
                .global_indexes
                .into_iter()
                .map(TryInto::try_into)
                .collect::<Result<_>>()?,
        })
    }
}

impl From<api::CreateTableWithCopies> for v1::CreateTableWithCopiesRequest {
    fn from(request: api::CreateTableWithCopies) -> Self {
        Self { table: Some(request.table.into()), copies: request.copies }
    }
}

impl TryFrom<v1::CreateTableWithCopiesRequest> for api::CreateTableWithCopies {
    type Error = Error;

    fn try_from(request: v1::CreateTableWithCopiesRequest) -> Result<Self> {
        let table = request.table.ok_or_else(|| missing("table"))?.try_into()?;
        Ok(Self { table, copies: request.copies })
    }
}

impl From<api::DescribeTable> for v1::DescribeTableRequest {
    fn from(request: api::DescribeTable) -> Self {
        Self { table_name: request.table_name }
    }
}

impl TryFrom<v1::DescribeTableRequest> for api::DescribeTable {
    type Error = Error;

    fn try_from(request: v1::DescribeTableRequest) -> Result<Self> {
        Ok(Self { table_name: request.table_name })
    }
}

impl From<api::ListTables> for v1::ListTablesRequest {
    fn from(request: api::ListTables) -> Self {
        Self {
            exclusive_start_table_name: request.exclusive_start_table_name,
            limit: request.limit,
        }
    }
}

impl TryFrom<v1::ListTablesRequest> for api::ListTables {
    type Error = Error;

    fn try_from(request: v1::ListTablesRequest) -> Result<Self> {
        Ok(Self {
            exclusive_start_table_name: request.exclusive_start_table_name,
            limit: request.limit,
        })
    }
}

impl From<api::ListTablesAnswer> for v1::ListTablesResponse {
    fn from(answer: api::ListTablesAnswer) -> Self {
        Self {
            table_names: answer.table_names,
            last_evaluated_table_name: answer.last_evaluated_table_name,
        }
    }
}

impl TryFrom<v1::ListTablesResponse> for api::ListTablesAnswer {
    type Error = Error;

    fn try_from(answer: v1::ListTablesResponse) -> Result<Self> {
        Ok(Self {
            table_names: answer.table_names,
            last_evaluated_table_name: answer.last_evaluated_table_name,
        })
    }
}

impl From<api::UpdateTable> for v1::UpdateTableRequest {
    fn from(request: api::UpdateTable) -> Self {
        Self {
            table_name: request.table_name,
            deletion_protection: request.deletion_protection,
            stream: request.stream.map(Into::into),
            replica_update: request.replica_update.map(Into::into),
            global_index_update: request.global_index_update.map(Into::into),
        }
    }
}

impl TryFrom<v1::UpdateTableRequest> for api::UpdateTable {
    type Error = Error;

    fn try_from(request: v1::UpdateTableRequest) -> Result<Self> {
        Ok(Self {
            table_name: request.table_name,
            deletion_protection: request.deletion_protection,
            stream: request.stream.map(TryInto::try_into).transpose()?,
            replica_update: request.replica_update.map(TryInto::try_into).transpose()?,
            global_index_update: request.global_index_update.map(TryInto::try_into).transpose()?,
        })
    }
}

impl From<api::DeleteTable> for v1::DeleteTableRequest {
    fn from(request: api::DeleteTable) -> Self {
        Self { table_name: request.table_name }
    }
}

impl TryFrom<v1::DeleteTableRequest> for api::DeleteTable {
    type Error = Error;

    fn try_from(request: v1::DeleteTableRequest) -> Result<Self> {
        Ok(Self { table_name: request.table_name })
    }
}

/// Implements the conversions for answers that contain only a table description.
macro_rules! describing_answers {
    ($($answer:ident <-> $response:ident),*) => { $(
        impl From<api::$answer> for v1::$response {
            fn from(answer: api::$answer) -> Self {
                Self { table: Some(answer.table.into()) }
            }
        }

        impl TryFrom<v1::$response> for api::$answer {
            type Error = Error;

            fn try_from(answer: v1::$response) -> Result<Self> {
                let table = answer.table.ok_or_else(|| broken_answer("the table is missing"))?;
                Ok(Self { table: table.try_into()? })
            }
        }
    )* };
}

describing_answers! {
    CreateTableAnswer <-> CreateTableResponse,
    DescribeTableAnswer <-> DescribeTableResponse,
    UpdateTableAnswer <-> UpdateTableResponse,
    DeleteTableAnswer <-> DeleteTableResponse
}
