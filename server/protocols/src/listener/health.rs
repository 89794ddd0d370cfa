//! Answers `grpc.health.v1.Health` with the same state as `/readyz` on the admin port.
//!
//! Many conditions decide whether a node is ready, so they are polled a few times per second. A
//! node is not ready while it hands over its leaderships before it stops.

use std::sync::Arc;
use std::time::Duration;

use stator_proto::v1::stator_server::SERVICE_NAME;
use stator_server_control::parts::NodeParts;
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
