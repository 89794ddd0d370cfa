//! DynamoDB's API on the client port, over HTTP/1.1 and HTTP/2, and on a port of its own. [`crate::dynamodb`]
//! translates requests and answers.
//!
//! HTTP requests pass the same admission control as gRPC calls: the limits on client connections, on bytes being
//! received, and on unread answers.
//!
//! - `connection` serves HTTP/1.1. Requests of HTTP/2 come from tonic, which serves gRPC on the same connections.
//! - [`crate::signature`] verifies who sent a request, if the node has access keys.
//! - `coding` handles compression, `cors` requests from web pages, and `health` health checks.

mod coding;
mod connection;
mod cors;
mod health;

use std::pin::Pin;
use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::routing::any;
use bytes::{Bytes, BytesMut};
use futures::future::poll_fn;
use http_body::Body as _;
use stator_model::Error;
use stator_model::limits::BATCH_BYTES_MAX;
use stator_proto::metadata::ANSWER_BYTES_DEFAULT;
use stator_proto::operation::Effect;
use stator_proto::status::from_status;
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response, StatusCode};
use tonic::service::Routes;

pub(super) use self::connection::serve;
use self::cors::Page;
use super::HttpOptions;
use super::admission::{Admission as _, ClientAdmission};
use super::answers::{self, Outgoing, Reservation};
use super::client::reserve_answer;
use super::connections::ConnectionState;
use crate::dynamodb::{Call, ClientInfo, Refusal, Region};
use crate::parts::NodeParts;
use crate::runtime::run_blocking;
use crate::signature;

const TARGET: &str = "x-amz-target";
const REQUEST_ID: &str = "x-amzn-requestid";
const CRC32: &str = "x-amz-crc32";
const JSON: &str = "application/x-amz-json-1.0";
/// The content type that some clients use. Their answers get the same type.
const PLAIN_JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";
const XML: &str = "application/xml";
/// A body of more bytes than this is hashed on a blocking thread, so that it does not delay other requests.
const QUICK_MAX: usize = 256 << 10;
/// The maximum number of long bodies that are hashed at the same time.
static HASHING: Semaphore = Semaphore::const_new(4);

/// Adds DynamoDB's endpoint, `/`, to the gRPC routes.
pub(super) fn add_to(routes: Routes, clients: ClientAdmission, options: HttpOptions) -> Routes {
    let respond = move |request: Request<axum::body::Body>| {
        let clients = clients.clone();
        async move { respond(&clients, options, request.map(Body::new)).await }
    };
    routes.into_axum_router().route("/", any(respond)).into()
}

/// An answer over HTTP.
struct Answer {
    status: StatusCode,
    content_type: &'static str,
    body: Bytes,
    held: Option<Reservation>,
}

impl Answer {
    fn ok(content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self { status: StatusCode::OK, content_type, body: body.into(), held: None }
    }

    /// DynamoDB's answer to a request that does not belong to its API.
    fn not_found() -> Self {
        let body = "<UnknownOperationException/>\n";
        Self { status: StatusCode::NOT_FOUND, ..Self::ok(XML, body) }
    }
}

async fn respond(
    clients: &ClientAdmission,
    options: HttpOptions,
    mut request: Request<Body>,
) -> Response<Body> {
    let id = clients.node.request_ids.make_long();
    let page = Page::take(request.headers_mut(), &clients.node.config.cors);
    let json = json_type(request.headers());
    let accepted = coding::accepted(request.headers());
    let conn = request.extensions().get::<Arc<ConnectionState>>().cloned();
    let answer = answer(clients, options, request, &id, page.is_some(), json).await;
    let answer = answer.unwrap_or_else(|refusal| {
        let (status, body) = (refusal.status(), refusal.body());
        // An error can contain an item, so reserve space for it. If there is no space, send a short throttling error instead.
        let held = reserve_answer(&clients.node, conn.as_ref(), Effect::Read, body.len());
        let (status, body, held) = match held {
            Ok(held) => (status, body, held),
            Err(error) => {
                let refusal = Refusal::from(error);
                (refusal.status(), refusal.body(), None)
            }
        };
        let status = StatusCode::from_u16(status).unwrap_or_default();
        Answer { status, held, ..Answer::ok(json.unwrap_or(PLAIN_JSON), body) }
    });
    let compressed = match accepted {
        Some(coding) => coding.compress(&answer.body).await,
        None => None,
    };
    let mut response = Response::new(());
    *response.status_mut() = answer.status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(answer.content_type));
    headers.insert(header::SERVER, HeaderValue::from_static("Stator"));
    if let Some(coding) = accepted.filter(|_| compressed.is_some()) {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
    }
    let body = compressed.unwrap_or(answer.body);
    headers.insert(header::CONTENT_LENGTH, body.len().into());
    headers.insert(CRC32, crc32fast::hash(&body).into());
    if let Ok(id) = HeaderValue::from_str(&id) {
        headers.insert(REQUEST_ID, id);
    }
    if let Some(page) = page {
        page.allow(headers);
    }
    if let Some(held) = answer.held {
        let outgoing = Outgoing::default();
        outgoing.add(held);
        response.extensions_mut().insert(Arc::new(outgoing));
    }
    answers::counted(response.map(|()| Body::new(axum::body::Body::from(body))))
}

async fn answer(
    clients: &ClientAdmission,
    options: HttpOptions,
    request: Request<Body>,
    id: &Arc<str>,
    is_from_page: bool,
    json: Option<&'static str>,
) -> Result<Answer, Refusal> {
    let node = &clients.node;
    let request = clients.admit(request).map_err(|status| refused(&status))?;
    let (parts, body) = request.into_parts();
    let is_root = parts.uri.path() == "/";
    match parts.method {
        Method::GET | Method::HEAD if is_root || options.answers_as_dynamodb_local => {
            return Ok(health::answer(&node.state, options, host(&parts)));
        }
        _ if !is_root => return Ok(Answer::not_found()),
        Method::POST => {}
        // A browser's CORS preflight request.
        Method::OPTIONS if is_from_page => return Ok(Answer::ok(TEXT, "")),
        _ => return Ok(Answer::not_found()),
    }
    let body = read(&parts.headers, body).await?;
    // Only a non-empty body needs a JSON content type.
    if json.is_none() && !body.is_empty() {
        return Ok(Answer::not_found());
    }
    // The permit covers the verification and the decompression, which can take time.
    let held = node.admission.admit_call(body.len()).map_err(Refusal::from)?;
    let (parts, body) = open(node, parts, body).await?;
    let body = coding::decompress(&parts.headers, body).await?;
    drop(held);
    let call = Call::read(text(&parts.headers, TARGET), &body)?;
    // Limit the answer's size, because it grows when encoded as JSON and must fit into memory. SDKs request the remaining items themselves.
    let cx = node.context(id.clone(), None).with_message_bytes_max(ANSWER_BYTES_DEFAULT);
    let cx = cx.with_capacity(call.capacity);
    let body_bytes = body.len();
    drop(body);
    let signed_for = signature::region(&parts);
    let client = ClientInfo { host: host(&parts), region: Region::new(signed_for.as_deref()) };
    let answer = call.answer(node, client, body_bytes, &cx).await?;
    let conn = parts.extensions.get::<Arc<ConnectionState>>();
    let held = reserve_answer(node, conn, call.effect(), answer.len())?;
    Ok(Answer { held, ..Answer::ok(json.unwrap_or(PLAIN_JSON), answer) })
}

/// Returns the request's content type, which the answer uses too. `None` if DynamoDB does not accept the type.
fn json_type(headers: &HeaderMap) -> Option<&'static str> {
    let given = text(headers, header::CONTENT_TYPE.as_str())?;
    let given = given.split(';').next().unwrap_or_default().trim();
    [JSON, PLAIN_JSON].into_iter().find(|known| given.eq_ignore_ascii_case(known))
}

/// Verifies a request's signature if the node has access keys. Returns the request with any `aws-chunked` framing removed from its body.
async fn open(node: &Arc<NodeParts>, parts: Parts, body: Bytes) -> Result<(Parts, Bytes), Refusal> {
    let is_quick = body.len() <= QUICK_MAX || node.config.access_keys.is_empty();
    let node = node.clone();
    let open = move || {
        let now_ms = node.clock.wall_ms();
        let body = signature::open(&node.config.access_keys, &parts, body, now_ms)?;
        Ok((parts, body))
    };
    if is_quick {
        return open();
    }
    let _permit = HASHING.acquire().await;
    let opened = run_blocking(open).await;
    opened.unwrap_or_else(|_| Err(Error::internal("The signature was not verified").into()))
}

/// Reads a body of up to 16 MB.
async fn read(headers: &HeaderMap, mut body: Body) -> Result<Bytes, Refusal> {
    // Reading would send `100 Continue`. A client that does not wait for it is already sending,
    // and could lose an early answer when the connection closes.
    if headers.contains_key(header::EXPECT)
        && let Some(length) = text(headers, header::CONTENT_LENGTH.as_str())
        && length.parse::<u64>().is_ok_and(|length| length > BATCH_BYTES_MAX as u64)
    {
        return Err(Refusal::TooLarge);
    }
    let mut bytes = BytesMut::new();
    while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
        let frame = frame.map_err(|status| refused(&status))?;
        let Ok(data) = frame.into_data() else { continue };
        if bytes.len() + data.len() > BATCH_BYTES_MAX {
            return Err(Refusal::TooLarge);
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.freeze())
}

fn refused(status: &Status) -> Refusal {
    from_status(status, Effect::Read).error.into()
}

/// The address that the client used.
fn host(parts: &Parts) -> &str {
    let host = text(&parts.headers, header::HOST.as_str());
    let host = host.or_else(|| parts.uri.authority().map(|authority| authority.as_str()));
    host.unwrap_or("localhost")
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
