//! Calls an endpoint of DynamoDB's API. Each call of a copy can be repeated, so it is retried.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{HttpClient, HttpConnector as _, HttpRequestBody, ReqwestConnector};
use object_store::{Certificate, ClientOptions};
use stator_client::{AccessKey, Client, GrpcTransport};
use tokio::time::Instant;

use super::aws::{Address, Key, Settings, Side};
use super::protocol::{BatchWriteItem, CreateTable, ErrorAnswer, Request, Service};
use super::wait::Wait;
use crate::output::Failure;

/// It is long, because a write that is given up could be applied after a later one.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a call is retried while the endpoint fails, once it has answered.
const PATIENCE: Duration = Duration::from_secs(120);
const THROTTLED: &str = "ThrottlingException";
/// The errors of requests that were not applied, and can succeed later.
const RETRIED: [&str; 6] = [
    THROTTLED,
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "LimitExceededException",
    "ReplicatedWriteConflictException",
    "TransactionConflictException",
];

pub(super) struct Endpoint {
    pub(super) address: Address,
    /// The profile that a flag names for this side.
    pub(super) profile: Option<String>,
    key: Key,
    /// Whether the key's session token belongs to the other side.
    omits_token: bool,
    ca_file: Option<String>,
    client: HttpClient,
    /// For each [`Service`].
    has_answered: [Cell<bool>; 2],
    /// Whether a write has failed in such a way that it could still be applied.
    pub(super) has_uncertain_write: Cell<bool>,
}

/// Names an attempt as AWS's SDKs do, so that Stator applies a call once.
struct AttemptName {
    id: String,
    /// It stays 1 while no attempt can have been applied.
    number: u32,
}

impl AttemptName {
    fn first() -> Self {
        Self { id: stator_cli_base::random_token(), number: 1 }
    }
}

/// Why a call has failed.
pub(super) struct CallError {
    /// The type of DynamoDB's error, or empty.
    kind: String,
    text: String,
    is_outage: bool,
    /// Whether the endpoint does not accept the access key.
    refuses_key: bool,
}

impl CallError {
    pub(super) fn is(&self, kind: &str) -> bool {
        self.kind == kind
    }

    /// Whether the endpoint has refused the request itself, so that another one may succeed.
    pub(super) const fn is_refusal(&self) -> bool {
        !self.is_outage
    }

    /// For a GetShardIterator whose answer has no iterator.
    pub(super) fn no_shard() -> Self {
        let text = "GetShardIterator has returned no iterator".to_owned();
        Self {
            kind: "ResourceNotFoundException".to_owned(),
            text,
            is_outage: false,
            refuses_key: false,
        }
    }

    const fn without_answer(text: String, is_outage: bool) -> Self {
        Self { kind: String::new(), text, is_outage, refuses_key: false }
    }

    fn of_answer(status: StatusCode, body: &[u8]) -> Self {
        let answer: ErrorAnswer = serde_json::from_slice(body).unwrap_or_default();
        let kind = answer.kind.as_deref().and_then(|it| it.rsplit('#').next());
        let kind = kind.or((status == StatusCode::TOO_MANY_REQUESTS).then_some(THROTTLED));
        let message = answer.lowercase_message.or(answer.message).unwrap_or_default();
        // The text comes from another program, so it must not control the terminal.
        let text = format!("{:.80}: {message:.1000}", kind.unwrap_or(status.as_str()));
        let (text, kind) = (text.replace(char::is_control, " "), kind.unwrap_or_default());
        // A node refuses a connection without TLS by the same exception. Only its text differs.
        let refuses_key = kind == "UnrecognizedClientException" && !text.contains("requires TLS");
        Self { kind: kind.to_owned(), text, is_outage: status.is_server_error(), refuses_key }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        // A copy can resume with a new key.
        let is_temporary = error.is_outage || error.is("ExpiredTokenException");
        if is_temporary { Self::unavailable(error.text) } else { Self::refused(error.text) }
    }
}

impl Endpoint {
    /// Opens the source's endpoint and the target's. It gets their keys, and calls neither.
    pub(super) async fn open_pair(from: Side<'_>, to: Side<'_>) -> Result<[Self; 2], Failure> {
        let mut pair = [Self::open(from, to.url)?, Self::open(to, from.url)?];
        let has_aws = pair.iter().any(|it| it.address.is_aws);
        for (endpoint, side) in pair.iter_mut().zip([from, to]) {
            endpoint.omits_token = has_aws && !endpoint.address.is_aws && side.profile.is_none();
            endpoint.key.get().await.map_err(|why| no_key(side, &why))?;
        }
        Ok(pair)
    }

    fn open(side: Side<'_>, other: &str) -> Result<Self, Failure> {
        let settings = Settings::read(side).map_err(Failure::usage)?;
        let address = Address::find(side, other, &settings).map_err(Failure::usage)?;
        let key = Key::find(side, address.is_aws, &settings).map_err(|why| no_key(side, &why))?;
        let is_plain =
            [&address.url, &address.streams_url].iter().any(|it| it.starts_with("http:"));
        let mut options = ClientOptions::new().with_timeout(CALL_TIMEOUT).with_allow_http(is_plain);
        let ca_file = settings.get("ca_bundle");
        if let Some(file) = &ca_file {
            let invalid = |why: &dyn std::fmt::Display| {
                Failure::usage(format!("invalid AWS_CA_BUNDLE {file}: {why}"))
            };
            let pem = std::fs::read(file).map_err(|why| invalid(&why))?;
            let all = Certificate::from_pem_bundle(&pem).map_err(|why| invalid(&why))?;
            options = all.into_iter().fold(options, ClientOptions::with_root_certificate);
        }
        Ok(Self {
            address,
            profile: side.profile.map(str::to_owned),
            key,
            omits_token: false,
            ca_file,
            client: ReqwestConnector::default().connect(&options).map_err(Failure::refused)?,
            has_answered: Default::default(),
            has_uncertain_write: Cell::new(false),
        })
    }

    /// A client of Stator's own API at the same address. That API sends the secret itself, and a key
    /// from AWS's variables can be the other side's. So only a node that checks keys, and has thus
    /// accepted this one's signature, gets the secret. No node gets one that AWS has issued.
    pub(super) async fn stator_client(&self, table: &str) -> Option<Client> {
        let key = self.key.get().await.ok()?;
        let client = |secret: &str| {
            let (url, key) = (&self.address.url, AccessKey::new(&key.key_id, secret).ok()?);
            let builder = GrpcTransport::builder().endpoint(url).direct(false).access_key(key);
            let ca_file = self.ca_file.iter().filter(|_| url.starts_with("https:"));
            Some(Client::new(ca_file.fold(builder, |it, file| it.ca_file(file)).build().ok()?))
        };
        let is_from_aws =
            key.token.is_some() || ["AKIA", "ASIA"].iter().any(|it| key.key_id.starts_with(it));
        if is_from_aws || self.profile.is_none() {
            let open = client("any")?;
            let answer = open.describe_placement().table_name(table).send().await;
            if !answer.is_err_and(|it| it.kind() == stator_client::ErrorKind::UnrecognizedClient) {
                return Some(open);
            }
        }
        client(&key.secret_key).filter(|_| !is_from_aws)
    }

    pub(super) async fn call<R: Request>(&self, request: &R) -> Result<R::Answer, CallError> {
        self.call_within(PATIENCE, request).await
    }

    /// Like [`Self::call`], for an operation that an emulator may lack. Some answer those with 500.
    pub(super) async fn probe<R: Request>(&self, request: &R) -> Result<R::Answer, CallError> {
        self.call_within(Duration::from_millis(100), request).await
    }

    async fn call_within<R: Request>(
        &self,
        patience: Duration,
        request: &R,
    ) -> Result<R::Answer, CallError> {
        let invalid = |why: serde_json::Error| {
            let text = format!("{} at {} has invalid JSON: {why}", R::NAME, self.url(R::SERVICE));
            CallError::without_answer(text, false)
        };
        let body = serde_json::to_vec(request).map_err(invalid)?.into();
        let answer = self.retry(patience, R::SERVICE, R::NAME, body).await?;
        // The answer of TagResource has no body.
        serde_json::from_slice(if answer.is_empty() { b"{}" } else { &answer }).map_err(invalid)
    }

    fn url(&self, service: Service) -> &str {
        match service {
            Service::Tables => &self.address.url,
            Service::Streams => &self.address.streams_url,
        }
    }

    async fn retry(
        &self,
        patience: Duration,
        service: Service,
        operation: &str,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        let (mut wait, mut failing_since) = (Wait::at_most(Wait::LONG), None);
        let mut name = AttemptName::first();
        loop {
            let mut error = match self.attempt(service, operation, &name, body.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            if error.is_outage && operation == BatchWriteItem::NAME {
                self.has_uncertain_write.set(true);
            }
            // The endpoint refuses further attempts of that call, so a new one begins.
            let is_lost = error.is("AnswerLostException");
            if is_lost {
                name = AttemptName::first();
            } else if error.is_outage || name.number > 1 {
                name.number += 1;
            }
            let call = format!("{operation} at {}", self.url(service));
            // For CreateTable, that is a limit which waiting does not lift.
            let is_final = operation == CreateTable::NAME && error.is("LimitExceededException");
            if is_lost || (RETRIED.contains(&&*error.kind) && !is_final) {
                failing_since = None;
            } else if !error.is_outage
                || !self.has_answered[service as usize].get()
                || failing_since.get_or_insert_with(Instant::now).elapsed() > patience
            {
                error.text = format!("{call} has failed: {}", error.text);
                if error.refuses_key {
                    error.text +=
                        "\nTo give each side its own key, use --from-profile and --to-profile.";
                }
                return Err(error);
            }
            let paused = wait.pause(format!("{call}, which fails with {}", error.text)).await;
            paused.map_err(|why| CallError::without_answer(why.to_string(), true))?;
        }
    }

    async fn attempt(
        &self,
        service: Service,
        operation: &str,
        name: &AttemptName,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        let invalid = |why: String| CallError::without_answer(why, false);
        let lost = |why: &dyn std::error::Error| {
            let root = std::iter::successors(Some(why), |it| (*it).source()).last().unwrap_or(why);
            CallError::without_answer(root.to_string(), true)
        };
        let key = self.key.get().await.map_err(|why| CallError::without_answer(why, true))?;
        let key = AwsCredential {
            key_id: key.key_id.clone(),
            secret_key: key.secret_key.clone(),
            token: key.token.clone().filter(|_| !self.omits_token),
        };
        let prefix = if service == Service::Streams { "DynamoDBStreams" } else { "DynamoDB" };
        let request = hyper::Request::post(self.url(service))
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", format!("{prefix}_20120810.{operation}"))
            .header("amz-sdk-invocation-id", name.id.as_str())
            .header("amz-sdk-request", format!("attempt={}", name.number))
            .body(HttpRequestBody::from(body));
        let mut request = request.map_err(|why| invalid(why.to_string()))?;
        AwsAuthorizer::new(&key, "dynamodb", &self.address.region)
            .try_authorize(&mut request, None)
            .map_err(|why| invalid(why.to_string()))?;
        let (head, body) = self.client.execute(request).await.map_err(|it| lost(&it))?.into_parts();
        self.has_answered[service as usize].set(true);
        let body = body.bytes().await.map_err(|it| lost(&it))?;
        let checksum =
            head.headers.get("x-amz-crc32").and_then(|it| it.to_str().ok()?.parse().ok());
        if checksum.is_some_and(|it: u32| it != crc32fast::hash(&body)) {
            let text = "an answer that does not match its x-amz-crc32".to_owned();
            Err(CallError::without_answer(text, true))
        } else if head.status.is_success() {
            Ok(body)
        } else {
            Err(CallError::of_answer(head.status, &body))
        }
    }
}

fn no_key(side: Side<'_>, why: &str) -> Failure {
    Failure::usage(format!("no key for --{}: {why}", side.flag))
}
