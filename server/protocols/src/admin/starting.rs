//! Answers on the ports of a node that has not started yet. The answers are constant, so they need
//! no key. The bounds are those of the admin port.

use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};
use futures::future::BoxFuture;
use stator_proto::metadata::PEER_REFUSED;
use stator_server_data::identity::Security;
use stator_server_data::peers::introduction::NOT_A_MEMBER;
use tokio::net::TcpListener;

use super::{check_response, serve};

const STARTING: &str = "the node is starting, or waits for its cluster: see its log";

/// Answers `/livez` with 200 and other requests with 503, until `done` completes.
pub fn serve_checks(
    listener: TcpListener,
    security: Option<Arc<Security>>,
    done: BoxFuture<'_, ()>,
) -> BoxFuture<'_, ()> {
    Box::pin(serve(listener, unavailable().route("/livez", get(async || "ok\n")), security, done))
}

/// Reports to other nodes that this one has no cluster, until `done` completes.
pub fn serve_no_cluster(
    listener: TcpListener,
    security: Option<Arc<Security>>,
    done: BoxFuture<'_, ()>,
) -> BoxFuture<'_, ()> {
    const REFUSAL: [(&str, &str); 4] = [
        ("content-type", "application/grpc"),
        ("grpc-status", "14"),
        ("grpc-message", "the node has no cluster yet"),
        (PEER_REFUSED, NOT_A_MEMBER),
    ];
    let router = unavailable().route("/stator.peer.v1.Peer/ReplicaStatus", post(async || REFUSAL));
    Box::pin(serve(listener, router, security, done))
}

fn unavailable() -> Router {
    Router::new().fallback(async || check_response(Err(vec![STARTING.to_owned()])))
}
