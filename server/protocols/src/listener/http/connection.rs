//! Connections of HTTP/1.1, which SDKs keep open between requests.
//!
//! An idle connection uses little more memory than its socket. Soon after the last answer, its
//! buffers are freed. They are created again for the next request.
//!
//! After each idle time, [`plain`] reads the requests, until one needs hyper.
//!
//! A connection is closed when it has been idle for ten minutes or a new one needs its place, or when
//! a request's headers are too long or arrive too slowly.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::poll_fn;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use stator_server_entry::Entry;
use tokio::task::unconstrained;
use tokio::time::sleep;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Method, Request, Version, header};

use super::plain::{self, Stop};
use super::respond;
use crate::listener::admission::ClientAdmission;
use crate::listener::incoming::{Connection, hang_up};
use crate::listener::{HEADERS_MAX, HttpOptions};

/// The interval between idle checks. A connection is idle if it had no request during a whole
/// interval.
pub(super) const IDLE_AFTER: Duration = Duration::from_secs(1);
const IDLE_MAX: Duration = Duration::from_secs(600);
/// How long the headers of a request may take to arrive.
const HEADERS_TIME: Duration = Duration::from_secs(10);
/// The maximum number of bytes to read ahead.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// How long requests in flight may take after the node began to stop.
const STOPPING_MAX: Duration = Duration::from_secs(1);
/// How long to read the rest of a refused request, so that the client receives the error.
const REST_TIME: Duration = Duration::from_secs(2);

/// Serves a connection until the client or the node ends it.
pub(in crate::listener) async fn serve(
    entry: Arc<Entry>,
    mut connection: Connection,
    options: HttpOptions,
) {
    while has_request(&entry, &mut connection).await {
        // Box the futures, so that their memory is freed while the connection is idle.
        let mut stop = match options.databases {
            None => Box::pin(serve_plain(&entry, &mut connection)).await,
            // Only `respond` chooses a database.
            Some(_) => Stop::NotPlain,
        };
        if stop == Stop::NotPlain {
            (stop, connection) =
                Box::pin(serve_requests(&entry, connection, options.clone())).await;
        }
        if stop == Stop::Ended {
            if !entry.state().is_stopping() {
                drop(entry);
                Box::pin(hang_up(connection, REST_TIME)).await;
            }
            return;
        }
    }
}

/// Waits for the next request. Returns false if the connection has ended.
async fn has_request(entry: &Entry, connection: &mut Connection) -> bool {
    tokio::select! {
        biased;
        has_bytes = connection.has_bytes() => has_bytes,
        () = entry.state().stopping() => false,
        () = sleep(IDLE_MAX) => false,
    }
}

/// Serves plain requests, but at most for `STOPPING_MAX` after the node began to stop.
async fn serve_plain(entry: &Entry, connection: &mut Connection) -> Stop {
    let stopped = async {
        entry.state().stopping().await;
        sleep(STOPPING_MAX).await;
    };
    tokio::select! {
        biased;
        () = unconstrained(stopped) => Stop::Ended,
        stop = plain::serve(entry, connection) => stop,
    }
}

/// The requests of a connection.
#[derive(Default)]
struct Requests {
    begun: AtomicUsize,
    ended: AtomicUsize,
    /// Whether a request has asked to close the connection after its answer.
    is_last: AtomicBool,
}

/// Whether a client wants the connection closed after this request.
fn is_last<B>(request: &Request<B>) -> bool {
    let mut options = request.headers().get_all(header::CONNECTION).iter();
    let mut has = |wanted: &str| {
        options.any(|value| {
            value.to_str().is_ok_and(|text| text.to_ascii_lowercase().contains(wanted))
        })
    };
    if request.version() < Version::HTTP_11 { !has("keep-alive") } else { has("close") }
}

/// Serves requests with hyper, until the connection is idle or ends.
async fn serve_requests(
    entry: &Arc<Entry>,
    connection: Connection,
    options: HttpOptions,
) -> (Stop, Connection) {
    let requests = Arc::new(Requests::default());
    let (clients, conn) = (ClientAdmission { entry: entry.clone() }, connection.conn.clone());
    let counted = requests.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let (clients, conn, counted) = (clients.clone(), conn.clone(), counted.clone());
        let options = options.clone();
        counted.begun.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let mut request = request.map(Body::new);
            // Some tools never read the answer to their health check, and cannot exit while its
            // connection is open.
            let closes = options.answers_as_dynamodb_local
                && matches!(*request.method(), Method::GET | Method::HEAD);
            counted.is_last.fetch_or(closes || is_last(&request), Ordering::Relaxed);
            request.extensions_mut().insert(conn);
            let mut response = respond(&clients, &options, request).await;
            if closes {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            counted.ended.fetch_add(1, Ordering::Relaxed);
            Ok::<_, Infallible>(response)
        })
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADERS_TIME);
    http.max_header_size(HEADERS_MAX as usize).max_buf_size(BUFFER_BYTES_MAX);
    // A client that has closed its sending side may still wait for its answer. Only its writes are
    // refused, because the node cannot distinguish it from a client that has given up.
    http.half_close(true);
    let mut served = http.serve_connection(TokioIo::new(connection), service);
    let (mut seen, mut is_idle, mut is_stopping) = (0, false, false);
    loop {
        tokio::select! {
            biased;
            ended = poll_fn(|cx| served.poll_without_shutdown(cx)) => {
                if let Err(error) = &ended {
                    tracing::debug!(%error, "an HTTP connection ended");
                }
                let parts = served.into_parts();
                let mut connection = parts.io.into_inner();
                return if is_idle && ended.is_ok() && !requests.is_last.load(Ordering::Relaxed) {
                    connection.put_back(parts.read_buf);
                    (Stop::Idle, connection)
                } else {
                    (Stop::Ended, connection)
                };
            }
            () = sleep(IDLE_AFTER), if !is_idle && !is_stopping => {
                let begun = requests.begun.load(Ordering::Relaxed);
                // The connection is not idle while `begun` is 0: the first request's headers are
                // still arriving, and `HEADERS_TIME` limits that.
                is_idle = begun > 0 && begun == seen && begun == requests.ended.load(Ordering::Relaxed);
                seen = begun;
                if is_idle {
                    std::pin::Pin::new(&mut served).graceful_shutdown();
                }
            }
            // Check for shutdown after serving, so that a request that has arrived is still read.
            // Use `unconstrained`, because a busy client can use up tokio's cooperative budget.
            () = unconstrained(entry.state().stopping()), if !is_stopping => {
                (is_stopping, is_idle) = (true, false);
                std::pin::Pin::new(&mut served).graceful_shutdown();
            }
            () = unconstrained(sleep(STOPPING_MAX)), if is_stopping => {
                return (Stop::Ended, served.into_parts().io.into_inner());
            }
        }
    }
}
