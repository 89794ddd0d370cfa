//! The admin port: liveness, readiness and metrics.
//!
//! ```text
//! GET /livez    200 while the process responds
//! GET /readyz   200 [] if the node can serve clients, else 503 and the reasons as a JSON list of strings
//! GET /metrics  all metrics, as OpenMetrics text
//! ```
//!
//! It is a separate port, so that it responds when the client port is saturated, and can be exposed
//! to a different network. On loopback, `/metrics` refuses other host names than `localhost`: the
//! metrics name tables, and a web page could point its own name at 127.0.0.1.
//!
//! # Bounds
//! A connection serves one request and is closed after at most ten seconds. At most 32 are open at
//! once; further ones wait. Request bodies are not read. Only one request gathers metrics at a
//! time.

use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::sync::Mutex;

use self::bounded::BoundedListener;
use crate::metrics::Metrics;
use crate::runtime::run_blocking;

mod bounded;
#[cfg(test)]
mod tests;

/// The node's state, as the admin port needs it.
pub trait AdminSource: Send + Sync + 'static {
    /// Checks whether the node can serve clients. Does not block.
    ///
    /// # Errors
    /// The node is not ready. The error lists the reasons as human-readable text.
    fn ready(&self) -> Result<(), Vec<String>>;
    /// Updates the gauges. It may block on a lock or the disk, and is never called concurrently.
    fn gather(&self);
}

struct Admin {
    source: Arc<dyn AdminSource>,
    metrics: Arc<Metrics>,
    /// Held while metrics are gathered.
    gathering: Arc<Mutex<()>>,
    is_on_loopback: bool,
}

/// How long requests in flight may take after shutdown begins.
const GRACE: Duration = Duration::from_secs(1);

/// Serves the admin port until `shutdown` completes.
///
/// # Errors
/// The listener fails permanently.
pub async fn run(
    listener: TcpListener,
    source: Arc<dyn AdminSource>,
    metrics: Arc<Metrics>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    let is_on_loopback = listener.local_addr()?.ip().is_loopback();
    let admin = Arc::new(Admin { source, metrics, gathering: Arc::default(), is_on_loopback });
    let (stopping, mut stopped) = tokio::sync::watch::channel(());
    let served = axum::serve(BoundedListener::new(listener), router(admin)).with_graceful_shutdown(
        async move {
            shutdown.await;
            drop(stopping);
        },
    );
    let grace = async move {
        // Wait until shutdown begins, which drops the sender.
        let _ = stopped.changed().await;
        tokio::time::sleep(GRACE).await;
    };
    tokio::select! {
        result = served => result,
        () = grace => Ok(()),
    }
}

fn router(admin: Arc<Admin>) -> Router {
    Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .layer(axum::middleware::map_response(one_request))
        .with_state(admin)
}

/// Closes the connection after this response.
async fn one_request(mut response: Response) -> Response {
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

async fn readyz(State(admin): State<Arc<Admin>>) -> Response {
    let (status, reasons) = match admin.source.ready() {
        Ok(()) => (StatusCode::OK, Vec::new()),
        Err(reasons) => (StatusCode::SERVICE_UNAVAILABLE, reasons),
    };
    // Serializing a list of strings cannot fail.
    let body = serde_json::to_string(&reasons).unwrap_or_default();
    (status, [(header::CONTENT_TYPE, "application/json")], body + "\n").into_response()
}

/// Whether a `Host` header has a name that no web page can point at this machine.
fn is_safe_host(host: &HeaderValue) -> bool {
    Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
        let name = authority.host();
        name.eq_ignore_ascii_case("localhost")
            || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
    })
}

async fn metrics(State(admin): State<Arc<Admin>>, headers: HeaderMap) -> Response {
    if admin.is_on_loopback && !headers.get_all(header::HOST).iter().all(is_safe_host) {
        let why = "on loopback, the header Host must be localhost or an IP address\n";
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    // The blocking task owns the guard, so the lock stays held even if the client disconnects.
    let guard = Arc::clone(&admin.gathering).lock_owned().await;
    let gathered = run_blocking(move || {
        let _guard = guard;
        admin.source.gather();
        admin.metrics.encode()
    });
    match gathered.await {
        Ok(text) => {
            let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ([(header::CONTENT_TYPE, kind)], text).into_response()
        }
        Err(error) => {
            tracing::error!(%error, "cannot encode the metrics");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}
