//! Any endpoint of DynamoDB's API, called as its SDKs do: over HTTP/1.1, with a connection for each
//! client.
//!
//! Without an access key, requests carry a dummy signature.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stator::{AccessKey, AttributeValue, Item};
use stator_machine::socket::Dialer;
use stator_proto::json::TypedItem;
use tonic::codegen::http::uri::{Authority, Uri};
use tonic::codegen::http::{Request, StatusCode, header};

use self::signature::Signer;
use super::stator::{self as records, PARTITION_KEY, SORT_KEY, VALUE};
use super::{OperationError, Success, TIMEOUT};
use crate::bench::options::Settings;
use crate::bench::records::{Layout, RecordKey};
use crate::bench::workload::Operation;
use crate::cli::output::Failure;

mod signature;
mod transactions;

const TARGET: &str = "DynamoDB_20120810";
/// The content type of requests and answers.
pub(super) const JSON: &str = "application/x-amz-json-1.0";
/// A dummy authorization header. Emulators refuse requests without one.
const CREDENTIALS: &str = "AWS4-HMAC-SHA256 Credential=bench/20260101/us-east-1/dynamodb/aws4_request, \
    SignedHeaders=host, Signature=0";
/// How long a new table may take to accept requests.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(60);

/// The endpoints, and the table to measure.
pub(in crate::bench) struct Dynamodb {
    shared: Arc<Shared>,
    version: String,
}

struct Shared {
    endpoints: Vec<Authority>,
    dialer: Dialer,
    key: Option<AccessKey>,
    table_name: String,
    layout: Layout,
    eventual: bool,
}

impl Dynamodb {
    /// Creates the table, or uses an existing one.
    pub(super) async fn connect(settings: &Settings) -> Result<Self, Failure> {
        let target = Self::new(&settings.endpoints, settings)?;
        target.create_table(settings.partitions).await?;
        Ok(target)
    }

    /// Checks the endpoints, and sends no request.
    pub(super) fn new(endpoints: &[String], settings: &Settings) -> Result<Self, Failure> {
        let dialer = settings.credentials.http_dialer(endpoints, false)?;
        let endpoints = endpoints.iter().map(|given| authority(given));
        let endpoints: Vec<_> = endpoints.collect::<Result<_, _>>()?;
        let version = format!("DynamoDB API, endpoints: {}", endpoints.len());
        let shared = Arc::new(Shared {
            endpoints,
            dialer,
            key: settings.credentials.key()?,
            table_name: settings.table.clone(),
            layout: settings.layout(),
            eventual: settings.workload.eventual(),
        });
        Ok(Self { shared, version })
    }

    async fn create_table(&self, partitions: Option<u32>) -> Result<(), Failure> {
        let mut caller = self.caller(0);
        let table = &self.shared.table_name;
        let mut key = vec![(PARTITION_KEY, "S", "HASH")];
        if let Layout::Ranges { .. } = self.shared.layout {
            key.push((SORT_KEY, "N", "RANGE"));
        }
        let types =
            key.iter().map(|(name, kind, _)| json!({"AttributeName": name, "AttributeType": kind}));
        let schema =
            key.iter().map(|(name, _, role)| json!({"AttributeName": name, "KeyType": role}));
        let schema: Value = schema.collect();
        let mut create = json!({
            "TableName": table,
            "AttributeDefinitions": types.collect::<Value>(),
            "KeySchema": schema,
            "BillingMode": "PAY_PER_REQUEST",
        });
        // This parameter is Stator's own.
        if let Some(partitions) = partitions {
            create["Partitions"] = partitions.into();
        }
        let describe = json!({"TableName": table});
        match caller.call("CreateTable", &create).await {
            // A key that cannot create tables may use an existing one.
            Err(error) if error.kind.contains("AccessDenied") => {
                caller
                    .call("DescribeTable", &describe)
                    .await
                    .map_err(|_| Failure::refused(error.text))?;
            }
            Err(error) if !error.kind.contains("ResourceInUse") => {
                return Err(Failure::unavailable(error.text));
            }
            _ => {}
        }
        let active = async {
            loop {
                let answer = caller.call("DescribeTable", &describe).await;
                let answer = answer.map_err(|error| Failure::unavailable(error.text))?;
                let description: Value =
                    serde_json::from_slice(&answer).map_err(Failure::refused)?;
                if description["Table"]["KeySchema"] != schema {
                    return Err(Failure::refused(format!(
                        "the table {table} exists with another key; give another name with --table"
                    )));
                }
                if description["Table"]["TableStatus"] == "ACTIVE" {
                    return Ok(());
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let late = |_| Failure::unavailable(format!("the table {table} does not become active"));
        tokio::time::timeout(ACTIVE_TIMEOUT, active).await.map_err(late)?
    }

    pub(super) fn version(&self) -> &str {
        &self.version
    }

    pub(super) fn caller(&self, number: usize) -> DynamodbCaller {
        DynamodbCaller {
            shared: self.shared.clone(),
            number,
            connection: None,
            signer: Signer::default(),
        }
    }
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
pub(in crate::bench) struct DynamodbCaller {
    shared: Arc<Shared>,
    number: usize,
    connection: Option<SendRequest<Full<Bytes>>>,
    signer: Signer,
}

impl Clone for DynamodbCaller {
    fn clone(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            number: self.number,
            connection: None,
            signer: Signer::default(),
        }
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
        let (status, answer) =
            match tokio::time::timeout(TIMEOUT, self.send(operation, body.into())).await {
                Ok(Ok(answered)) => answered,
                Ok(Err(error)) => {
                    self.connection = None;
                    return Err(failed("Connection", &error));
                }
                Err(_) => {
                    self.connection = None;
                    return Err(failed("Timeout", &"no answer in time"));
                }
            };
        if status == StatusCode::OK {
            return Ok(answer);
        }
        let error: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let kind = error["__type"].as_str().and_then(|name| name.rsplit('#').next());
        let text = error["message"].as_str().or(error["Message"].as_str()).unwrap_or_default();
        Err(failed(kind.unwrap_or(status.as_str()), &text))
    }

    async fn send(
        &mut self,
        operation: &str,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), Box<dyn Error + Send + Sync>> {
        let endpoint = &self.shared.endpoints[self.number % self.shared.endpoints.len()];
        let connection = match &mut self.connection {
            Some(connection) if !connection.is_closed() => connection,
            connection => {
                let stream = self.shared.dialer.connect(endpoint.as_str()).await?;
                let (sender, driver) = handshake(TokioIo::new(stream)).await?;
                // The task ends when the sender is dropped.
                tokio::spawn(driver);
                connection.insert(sender)
            }
        };
        let target = format!("{TARGET}.{operation}");
        let (time, authorization) = match &self.shared.key {
            Some(key) => self.signer.sign(key, endpoint.as_str(), &target, &body),
            None => ("20260101T000000Z", CREDENTIALS.into()),
        };
        let request = Request::post("/")
            .header(header::HOST, endpoint.as_str())
            .header(header::CONTENT_TYPE, JSON)
            .header("x-amz-target", target)
            .header("x-amz-date", time)
            .header(header::AUTHORIZATION, authorization)
            .body(Full::new(body))?;
        connection.ready().await?;
        let answer = connection.send_request(request).await?;
        Ok((answer.status(), answer.into_body().collect().await?.to_bytes()))
    }
}

fn failed(kind: &str, text: &impl ToString) -> OperationError {
    OperationError { kind: kind.to_owned(), text: text.to_string() }
}
