//! Answers `grpc.health.v1.Health` with the same state as `/readyz` on the admin port.
//!
//! Many conditions decide whether a node is ready, so they are polled a few times per second. A
//! node is not ready while it hands over its leaderships before it stops.
//!
//! Stator's clients also use a check to learn that a node runs, and whether it remembers calls.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use stator_proto::metadata::REMEMBERS_CALLS;
use stator_proto::v1::stator_server::SERVICE_NAME;
use stator_server_control::parts::NodeParts;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::server::NamedService;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The names that clients can ask for: the whole server, and the API.
const SERVICES: [&str; 2] = ["", SERVICE_NAME];

/// Keeps the gRPC health status up to date, and sets it to `NotServing` when the node stops.
pub(super) async fn report(node: Arc<NodeParts>, health: HealthReporter) {
    let mut reported = false;
    while !node.state.is_stopping() {
        let serves = node.unready().is_empty();
        if serves != reported {
            reported = serves;
            set(&health, serves).await;
        }
        tokio::select! {
            biased;
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            () = node.state.stopping() => break,
        }
    }
    set(&health, false).await;
}

/// Sets whether the node serves.
pub(super) async fn set(health: &HealthReporter, serves: bool) {
    let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
    for service in SERVICES {
        health.set_service_status(service, status).await;
    }
}

/// The health service, which also answers [`REMEMBERS_CALLS`].
#[derive(Clone)]
pub(super) struct WithProbes<S> {
    pub(super) service: S,
    pub(super) node: Arc<NodeParts>,
}

impl<S: NamedService> NamedService for WithProbes<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for WithProbes<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, mut call: Request<Body>) -> Self::Future {
        let is_probe = call.headers().contains_key(REMEMBERS_CALLS);
        if is_probe {
            // A check needs no key. An invalid one is refused and audited once, with the request
            // that follows.
            call.headers_mut().remove(AUTHORIZATION);
        }
        let remembers = is_probe && self.node.service.remembers_calls();
        let answered = self.service.call(call).map_ok(move |mut response| {
            if remembers {
                response.headers_mut().insert(REMEMBERS_CALLS, HeaderValue::from_static("1"));
            }
            response
        });
        answered.boxed()
    }
}
