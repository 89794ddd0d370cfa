//! The listeners of a node. One port serves gRPC, lanes and DynamoDB's API, for clients and other
//! nodes. Another one serves HTTP for operators.

mod admin;
mod admission;
pub mod answers;
mod batching;
pub mod budget;
pub mod client;
pub mod connections;
mod databases;
mod date;
mod fault_targets;
mod faults;
mod fuzz;
mod gauges;
pub mod grpc;
mod health;
pub mod http;
mod incoming;
mod lane;
mod may_stop;
mod messages;
pub mod peer;
pub mod region;
pub mod reset;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, try_join};
use stator_machine::net::TcpListener;
use stator_proto::FILE_DESCRIPTOR_SET;
use stator_proto::metadata::MESSAGE_BYTES_MAX;
use stator_proto::peer::v1::peer_server::PeerServer;
use stator_proto::rpc::MessageOptions;
use stator_proto::v1::region_server::RegionServer;
use stator_proto::v1::stator_server::StatorServer;
use stator_server_control::parts::NodeParts;
use stator_server_control::regions::links::REGION_MESSAGE_BYTES_MAX;
use stator_server_data::peers::grpc::PEER_MESSAGE_BYTES_MAX;
use stator_server_entry::Entry;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic_health::server::HealthReporter;

pub use self::admin::serve_admin;
use self::admission::{Admission as _, ClientAdmission, PeerAdmission, StreamAdmission};
use self::budget::RequestBudget;
use self::connections::ConnectionLimits;
pub use self::databases::{DatabaseServices, Databases};
pub use self::fuzz::FuzzConnection;
use self::grpc::TableServer;

/// The maximum number of concurrent requests on a connection.
const STREAMS_PER_CONNECTION: u32 = 512;
/// The HTTP/2 flow-control window of a stream, in bytes. It is large enough for a fast network.
const STREAM_WINDOW: u32 = 1 << 20;
/// The HTTP/2 flow-control window of a connection. Each connection can buffer this many bytes,
/// regardless of admission control.
const CONNECTION_WINDOW: u32 = 2 << 20;
/// Both windows of a connection on which a distant node sends a snapshot.
const SNAPSHOT_WINDOW: u32 = 8 << 20;
/// The maximum number of cancelled calls that may queue up on a connection before HTTP/2 closes it.
/// The limit is high, because after a pause the node finds all calls that clients have sent and
/// cancelled meanwhile.
const PENDING_RESETS_MAX: usize = 32 << 10;
/// The largest headers of a call, in bytes.
const HEADERS_MAX: u32 = 16 << 10;

/// How the listeners answer DynamoDB's API.
#[derive(Clone, Default)]
pub struct HttpOptions {
    /// Whether a healthy node answers `GET` and `HEAD` with 400, as DynamoDB Local does. Health
    /// checks that were written for it wait for this status.
    pub answers_as_dynamodb_local: bool,
    /// The other databases of a server for tests, if they are separate.
    pub databases: Option<Arc<dyn Databases>>,
}

/// Serves clients and other nodes until the node stops. The listener `http`, if there is one, only
/// serves DynamoDB's API.
pub fn serve(
    node: Arc<NodeParts>,
    entry: Arc<Entry>,
    listener: TcpListener,
    http: Option<TcpListener>,
    options: HttpOptions,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (routes, reporter) = match routes(&node, &entry, options.clone()).await {
            Ok(routes) => routes,
            Err(why) => return node.state.fail(&why),
        };
        let routes = databases::dispatch_grpc(routes, &entry, &options);
        let limits = connection_limits(&node);
        let (connections, others_ended) = incoming::connections(
            node.clone(),
            entry.clone(),
            listener,
            limits.clone(),
            options.clone(),
        );
        let http_ended =
            http.map(|http| incoming::serve_http(entry.clone(), http, limits, options));
        let incoming::Http2Connections { ordinary, snapshots } = connections;
        let served = try_join(
            serve_http2(node.clone(), routes.clone(), ordinary, STREAM_WINDOW, CONNECTION_WINDOW),
            serve_http2(node.clone(), routes, snapshots, SNAPSHOT_WINDOW, SNAPSHOT_WINDOW),
        );
        tokio::spawn(health::report(node.clone(), reporter));
        // Open connections must not prevent a stopping node from ending.
        let all_served = async {
            let result = served.await;
            // An error means that the task that accepts connections has ended, so there is nothing to
            // wait for.
            let _ = others_ended.await;
            if let Some(http_ended) = http_ended {
                let _ = http_ended.await;
            }
            result
        };
        tokio::select! {
            biased;
            result = all_served => {
                if let Err(error) = result {
                    node.state.fail(&format!("the server for clients and nodes failed: {error}"));
                }
            }
            () = async { node.state.stopping().await; tokio::time::sleep(Duration::from_secs(2)).await } => {}
        }
    })
}

/// Serves HTTP/2 connections with these flow-control windows until the node stops.
fn serve_http2(
    node: Arc<NodeParts>,
    routes: Routes,
    connections: incoming::Connections,
    stream_window: u32,
    connection_window: u32,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    let served = Server::builder()
        .max_concurrent_streams(STREAMS_PER_CONNECTION)
        .initial_stream_window_size(stream_window)
        .initial_connection_window_size(connection_window)
        .http2_max_header_list_size(HEADERS_MAX)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
        .http2_keepalive_interval(Some(Duration::from_secs(20)))
        .add_routes(routes)
        .serve_with_incoming_shutdown(connections, async move { node.state.stopping().await });
    Box::pin(served)
}

/// The limits that all connections share.
fn connection_limits(node: &NodeParts) -> Arc<ConnectionLimits> {
    let being_read = node.config.memory_plan().in_flight_requests / 2;
    let global_max = usize::try_from(being_read).unwrap_or(usize::MAX);
    let waiting = answers::AnswerBudget::new(global_max, node.metrics.clone());
    let arriving = RequestBudget::new(global_max, node.metrics.clone());
    let clients = node.config.client_connections();
    if clients < node.config.max_connections {
        tracing::info!(clients, "the open files or the memory limit the connections of clients");
    }
    ConnectionLimits::new(clients, arriving, waiting)
}

/// Creates the services with their admission control, and the reporter of the node's health.
async fn routes(
    node: &Arc<NodeParts>,
    entry: &Arc<Entry>,
    options: HttpOptions,
) -> Result<(Routes, HealthReporter), String> {
    let (reporter, health_service) = tonic_health::server::health_reporter();
    health::set(&reporter, false).await;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .map_err(|error| format!("cannot load the API's descriptors: {error}"))?;
    let service = Arc::new(client::ClientService::new(entry.clone()));
    // Requests from other regions may be compressed. Limit their decompressed size here; admission
    // control limits the compressed size.
    let messages = MessageOptions {
        received_max: REGION_MESSAGE_BYTES_MAX,
        uses_gzip: true,
        ..MessageOptions::DEFAULT
    };
    let region = TableServer::<RegionServer<()>>::new(&service, region::METHODS, messages);
    let messages = MessageOptions::up_to(MESSAGE_BYTES_MAX);
    let client = TableServer::<StatorServer<()>>::new(&service, client::METHODS, messages);
    let service = Arc::new(peer::PeerService::new(node.clone(), entry.clone()));
    let messages = MessageOptions::up_to(PEER_MESSAGE_BYTES_MAX);
    let peer = TableServer::<PeerServer<()>>::new(&service, peer::METHODS, messages);
    let of_peers = RequestBudget::new(0, node.metrics.clone());
    let clients = ClientAdmission { entry: entry.clone() };
    let health_service = StreamAdmission::of_health(clients.clone()).guard(health_service);
    let routes = Routes::new(clients.clone().guard(client))
        .add_service(clients.clone().guard(region))
        .add_service(PeerAdmission { node: node.clone(), global: of_peers }.guard(peer))
        .add_service(health::WithProbes { service: health_service, node: node.clone() })
        .add_service(StreamAdmission::of_reflection(clients.clone()).guard(reflection));
    Ok((http::add_to(routes, clients, options), reporter))
}
