//! Any endpoint of DynamoDB's API, called as its SDKs do: over HTTP/1.1, with a connection for each
//! client.
//!
//! Without an access key, requests carry a dummy signature.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_cli_base::output::Failure;
use stator_cli_base::random_token;
use stator_client::{AccessKey, AttributeValue, ErrorKind, Item, KeyType};
use stator_machine::socket::{Dialer, Socket};
use stator_proto::json::TypedItem;
use tonic::codegen::http::uri::{Authority, Uri};

use self::connection::Connection;
use self::signature::Signer;
use super::stator::{self as records, VALUE};
use super::{Caller, TIMEOUT, Target, missing_index};
use crate::operation::Operation;
use crate::options::Settings;
use crate::outcome::{OperationError, Success};
use crate::ownership::{self, TAG_KEY, TAG_VALUE};
use crate::records::{Layout, PARTITION_KEY, RecordKey, SORT_KEY, TableKey};
use crate::shop::{INDEX, SKU, ScanPosition};

mod connection;
mod shop;
mod signature;
mod transactions;

const TARGET: &str = "DynamoDB_20120810";
/// The content type of requests and answers.
pub(super) const JSON: &str = "application/x-amz-json-1.0";
/// A dummy authorization header. Emulators refuse requests without one.
const CREDENTIALS: &str = "AWS4-HMAC-SHA256 Credential=bench/20260101/us-east-1/dynamodb/aws4_request, \
    SignedHeaders=host, Signature=0";
/// The space that is reserved for a request's line and headers.
const HEAD_BYTES: usize = 640;
/// How long a new table may take to accept requests.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(60);

/// The credentials, and the table to measure.
struct Shared {
    dialer: Dialer,
    key: Option<AccessKey>,
    table_name: String,
    /// The name as a JSON string.
    quoted_table_name: String,
    records: u64,
    layout: Layout,
    eventual: bool,
}

/// Creates the table, or uses an existing one.
pub(super) async fn connect(settings: &Settings) -> Result<Target, Failure> {
    let callers = callers(&settings.endpoints, settings)?;
    let mut first = callers[0].clone();
    create_table(&mut first, settings).await?;
    // Send no gRPC to other databases.
    let is_stator = first.connection.is_some_and(|connection| connection.is_stator());
    let is_unoptimized = is_stator && records::reports_unoptimized(settings).await;
    let version = format!("DynamoDB API, endpoints: {}", callers.len());
    let callers = callers.into_iter().map(Caller::Dynamodb).collect();
    Ok(Target { is_unoptimized, ..Target::new(callers, version) })
}

/// Creates a handle for each endpoint, and sends no request.
pub(super) fn callers(
    endpoints: &[String],
    settings: &Settings,
) -> Result<Vec<DynamodbCaller>, Failure> {
    let dialer = settings.credentials.http_dialer(endpoints, false)?;
    let hosts: Vec<_> = endpoints.iter().map(|it| authority(it)).collect::<Result<_, _>>()?;
    let shared = Arc::new(Shared {
        dialer,
        key: settings.credentials.key()?,
        table_name: settings.table.clone(),
        quoted_table_name: json!(settings.table).to_string(),
        records: settings.records,
        layout: settings.layout(),
        eventual: settings.workload.eventual(),
    });
    Ok(hosts.into_iter().map(|host| DynamodbCaller::new(shared.clone(), host)).collect())
}

async fn create_table(caller: &mut DynamodbCaller, settings: &Settings) -> Result<(), Failure> {
    let table = &settings.table;
    let create = table_definition(settings);
    let describe = json!({"TableName": table});
    let created = caller.call("CreateTable", &create).await;
    let is_new = created.is_ok();
    match created {
        // A key that cannot create tables may use an existing one.
        Err(error) if error.kind == ErrorKind::AccessDenied.name() => {
            caller
                .call("DescribeTable", &describe)
                .await
                .map_err(|_| Failure::refused(error.text))?;
        }
        Err(error) if error.kind != ErrorKind::ResourceInUse.name() => {
            return Err(Failure::unavailable(error.text));
        }
        _ => {}
    }
    let active = async {
        loop {
            let answer = caller.call("DescribeTable", &describe).await;
            let answer = answer.map_err(|error| Failure::unavailable(error.text))?;
            let description: Value = serde_json::from_slice(&answer).map_err(Failure::refused)?;
            if description["Table"]["KeySchema"] != create["KeySchema"] {
                return Err(Failure::refused(format!(
                    "the table {table} exists with another key; give another name with --table"
                )));
            }
            let index = &description["Table"]["GlobalSecondaryIndexes"][0];
            if settings.workload.has_index() && index.is_null() {
                return Err(missing_index(table));
            }
            if description["Table"]["TableStatus"] == "ACTIVE" {
                return Ok(description["Table"]["TableArn"].clone());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let late = |_| Failure::unavailable(format!("the table {table} does not become active"));
    let arn = tokio::time::timeout(ACTIVE_TIMEOUT, active).await.map_err(late)??;
    ownership::check(is_new || has_tag(caller, arn).await, settings)
}

fn tag() -> Value {
    json!({"Key": TAG_KEY, "Value": TAG_VALUE})
}

/// False if the tags cannot be listed, as in some emulators.
async fn has_tag(caller: &mut DynamodbCaller, arn: Value) -> bool {
    let answer = caller.call("ListTagsOfResource", &json!({"ResourceArn": arn})).await;
    let answer: Option<Value> = answer.ok().and_then(|it| serde_json::from_slice(&it).ok());
    answer.is_some_and(|it| it["Tags"].as_array().is_some_and(|tags| tags.contains(&tag())))
}

/// Returns the body of CreateTable.
fn table_definition(settings: &Settings) -> Value {
    let attribute = |name: &str, kind: &str| json!({"AttributeName": name, "AttributeType": kind});
    let element = |name: &str, role: &str| json!({"AttributeName": name, "KeyType": role});
    let key = TableKey::of(settings);
    let mut attributes = vec![attribute(key.partition, "S")];
    let mut schema = vec![element(key.partition, "HASH")];
    if let Some((name, key_type)) = key.sort {
        attributes.push(attribute(name, if key_type == KeyType::N { "N" } else { "S" }));
        schema.push(element(name, "RANGE"));
    }
    let mut create =
        json!({"TableName": settings.table, "KeySchema": schema, "BillingMode": "PAY_PER_REQUEST"});
    if settings.workload.has_index() {
        attributes.push(attribute(SKU, "S"));
        create["GlobalSecondaryIndexes"] = json!([{
            "IndexName": INDEX,
            "KeySchema": [element(SKU, "HASH")],
            "Projection": {"ProjectionType": "ALL"},
        }]);
    }
    create["AttributeDefinitions"] = attributes.into();
    create["Tags"] = json!([tag()]);
    // This parameter is Stator's own.
    if let Some(partitions) = settings.partitions {
        create["Partitions"] = partitions.into();
    }
    create
}

fn authority(endpoint: &str) -> Result<Authority, Failure> {
    let refused = |why: &str| Failure::usage(format!("--endpoints: {endpoint}: {why}"));
    let parts = endpoint.parse::<Uri>().map_err(|error| refused(&error.to_string()))?.into_parts();
    if parts.scheme.is_some_and(|scheme| !["http", "https"].contains(&scheme.as_str())) {
        return Err(refused("only http:// and https:// are supported"));
    }
    parts
        .authority
        .filter(|host| host.port().is_some())
        .ok_or_else(|| refused("expected HOST:PORT"))
}

/// One client, with its connection.
pub(crate) struct DynamodbCaller {
    shared: Arc<Shared>,
    host: Authority,
    connection: Option<Box<Connection<Socket>>>,
    scan: ScanPosition<Box<RawValue>>,
    signer: Signer,
}

impl Clone for DynamodbCaller {
    fn clone(&self) -> Self {
        Self::new(self.shared.clone(), self.host.clone())
    }
}

/// The JSON fields shared by all requests about one item or a range.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Body<'a> {
    table_name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<TypedItem<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<TypedItem<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    update_expression: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_condition_expression: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    condition_expression: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expression_attribute_values: Option<TypedItem<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consistent_read: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<u32>,
}

impl DynamodbCaller {
    fn new(shared: Arc<Shared>, host: Authority) -> Self {
        let (scan, signer) = (ScanPosition::default(), Signer::default());
        Self { shared, host, connection: None, scan, signer }
    }

    pub(super) async fn perform(
        &mut self,
        operation: Operation,
    ) -> Result<Success, OperationError> {
        match operation {
            Operation::Read { record } => self.get(record).await,
            Operation::Range { record, items } => self.range(record, items).await,
            Operation::Update { record, value } => self.update(record, value).await,
            Operation::Put { record, value } | Operation::Insert { record, value } => {
                let item = records::item(self.shared.layout.key(record), value);
                self.write("PutItem", Body { item: Some(TypedItem(&item)), ..Body::default() })
                    .await
            }
            Operation::ReadModifyWrite { record, value } => {
                let found = self.get(record).await?;
                self.update(record, value).await?;
                Ok(found)
            }
            Operation::Delete { record } => {
                let key = records::key_item(self.shared.layout.key(record));
                self.write("DeleteItem", Body { key: Some(TypedItem(&key)), ..Body::default() })
                    .await
            }
            Operation::PutAll { records } => self.put_all(records).await,
            Operation::Transfer { records } => self.transfer(records.map(|it| it.0)).await,
            Operation::Shop(request) => self.shop(&request).await,
        }
    }

    async fn get(&mut self, record: u64) -> Result<Success, OperationError> {
        let shared = self.shared.clone();
        let key = records::key_item(shared.layout.key(record));
        let body = Body {
            table_name: &shared.table_name,
            key: Some(TypedItem(&key)),
            consistent_read: Some(!shared.eventual),
            ..Body::default()
        };
        let answer = self.call("GetItem", &body).await?;
        Ok(if answer.as_ref() == b"{}" { Success::NotFound } else { Success::Done })
    }

    async fn update(&mut self, record: u64, value: Bytes) -> Result<Success, OperationError> {
        let key = records::key_item(self.shared.layout.key(record));
        let values = Item::from([(":v".to_owned(), AttributeValue::from(value))]);
        let body = Body {
            key: Some(TypedItem(&key)),
            update_expression: Some(format!("SET {VALUE} = :v")),
            expression_attribute_values: Some(TypedItem(&values)),
            ..Body::default()
        };
        self.write("UpdateItem", body).await
    }

    async fn range(&mut self, record: u64, items: u32) -> Result<Success, OperationError> {
        #[derive(Deserialize)]
        struct Page {
            #[serde(rename = "Count")]
            count: u32,
        }
        let shared = self.shared.clone();
        let start = records::key_item(shared.layout.key(record));
        let values = start.into_iter().map(|(name, value)| (format!(":{name}"), value)).collect();
        let condition = format!("{PARTITION_KEY} = :{PARTITION_KEY} AND {SORT_KEY} >= :{SORT_KEY}");
        let body = Body {
            table_name: &shared.table_name,
            key_condition_expression: Some(condition),
            expression_attribute_values: Some(TypedItem(&values)),
            consistent_read: Some(!shared.eventual),
            limit: Some(items),
            ..Body::default()
        };
        let answer = self.call("Query", &body).await?;
        let page: Page = serde_json::from_slice(&answer).map_err(|error| failed("Json", &error))?;
        Ok(if page.count == 0 { Success::NotFound } else { Success::Done })
    }

    async fn write(&mut self, operation: &str, body: Body<'_>) -> Result<Success, OperationError> {
        let shared = self.shared.clone();
        let body = Body { table_name: &shared.table_name, ..body };
        self.call(operation, &body).await.map(|_| Success::Done)
    }

    pub(super) async fn put_batch(
        &mut self,
        records: Vec<(RecordKey, Bytes)>,
    ) -> Result<(), OperationError> {
        let puts = records.into_iter().map(|(key, value)| {
            let item = records::item(key, value);
            json!({"PutRequest": {"Item": TypedItem(&item)}})
        });
        let body = json!({"RequestItems": {&self.shared.table_name: puts.collect::<Value>()}});
        let answer = self.call("BatchWriteItem", &body).await?;
        let answer: Value =
            serde_json::from_slice(&answer).map_err(|error| failed("Json", &error))?;
        match answer["UnprocessedItems"].as_object() {
            Some(left) if !left.is_empty() => {
                Err(failed("Unprocessed", &"the database accepts no more writes at the moment"))
            }
            _ => Ok(()),
        }
    }

    /// Sends a request, and returns the body of its answer.
    async fn call(
        &mut self,
        operation: &str,
        body: &impl Serialize,
    ) -> Result<Bytes, OperationError> {
        let body = serde_json::to_vec(body).map_err(|error| failed("Json", &error))?;
        self.post(operation, &body).await
    }

    /// The same for a body that is JSON already.
    async fn post(&mut self, operation: &str, body: &[u8]) -> Result<Bytes, OperationError> {
        let (status, answer) = tokio::time::timeout(TIMEOUT, self.send(operation, body))
            .await
            .map_err(|_| failed("Timeout", &"no answer in time"))?
            .map_err(|error| failed("Connection", &error))?;
        if status == 200 {
            return Ok(answer);
        }
        let error: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let kind = error["__type"].as_str().and_then(|name| name.rsplit('#').next());
        let text = error["message"].as_str().or(error["Message"].as_str()).unwrap_or_default();
        let status = status.to_string();
        Err(failed(kind.unwrap_or(status.as_str()), &text))
    }

    async fn send(&mut self, operation: &str, body: &[u8]) -> io::Result<(u16, Bytes)> {
        let host = self.host.as_str();
        self.connection.take_if(|connection| connection.has_ended());
        let connection = match &mut self.connection {
            Some(connection) => connection,
            connection => {
                let socket = self.shared.dialer.connect(host).await?;
                connection.insert(Box::new(Connection::new(socket)))
            }
        };
        let target = format!("{TARGET}.{operation}");
        let (time, authorization) = match &self.shared.key {
            Some(key) => self.signer.sign(key, host, &target, body),
            None => ("20260101T000000Z", CREDENTIALS.into()),
        };
        let mut request: Vec<u8> = Vec::with_capacity(HEAD_BYTES + body.len());
        write!(request, "POST / HTTP/1.1\r\nhost: {host}\r\ncontent-type: {JSON}\r\n")?;
        // As in an SDK, each call has a random id. No call is repeated.
        write!(request, "amz-sdk-invocation-id: {}\r\n", random_token())?;
        request.extend_from_slice(b"amz-sdk-request: attempt=1; max=1\r\n");
        write!(request, "x-amz-target: {target}\r\nx-amz-date: {time}\r\nauthorization: ")?;
        request.extend_from_slice(&authorization);
        write!(request, "\r\ncontent-length: {}\r\n\r\n", body.len())?;
        request.extend_from_slice(body);
        connection.exchange(&request).await
    }
}

fn failed(kind: &str, text: &impl ToString) -> OperationError {
    OperationError { kind: kind.to_owned(), text: text.to_string() }
}
