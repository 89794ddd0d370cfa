//! The databases that can be measured, behind a common interface for the operations of workloads.
//!
//! - [`stator`]: a cluster over gRPC, or an embedded database, with the same client.
//! - [`dynamodb`]: any endpoint of DynamoDB's API.
//! - [`etcd`]: an etcd cluster.
//! - [`echo`]: a bare gRPC server, in a process of its own.
//! - [`echo_http`]: a bare HTTP server, likewise.
//!
//! Each client has its own handle. For all targets, the same number of clients share a connection.
//! Answers are not decoded, because the database is measured, not the conversion of items.

mod dynamodb;
pub(super) mod echo;
mod echo_http;
mod etcd;
mod stator;

use std::time::Duration;

use bytes::Bytes;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use self::dynamodb::{Dynamodb, DynamodbCaller};
use self::echo::{Echo, EchoCaller};
use self::echo_http::EchoHttp;
use self::etcd::{Etcd, EtcdCaller};
pub(super) use self::stator::key_schema;
use self::stator::{Stator, StatorCaller};
use super::cost::MeasuredProcesses;
use super::options::{Settings, TargetKind};
use super::records::RecordKey;
use super::workload::Operation;
use crate::cli::output::Failure;

/// The timeout of an operation, which includes all attempts.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a successful operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Success {
    /// A write succeeded, or a read found a record.
    Done,
    /// A read that found no record.
    NotFound,
    /// A request of the shop has read or written this many items.
    Items(u64),
}

/// The error of a failed operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OperationError {
    /// The name of the error.
    pub(super) kind: String,
    /// The text of the error.
    pub(super) text: String,
}

/// A database to measure.
pub(super) enum Target {
    Stator(Stator),
    Dynamodb(Dynamodb),
    Etcd(Etcd),
    Echo(Echo),
    EchoHttp(EchoHttp),
}

impl Target {
    /// Connects to the database or opens it, and creates the table if it does not exist.
    pub(super) async fn open(settings: &Settings) -> Result<Self, Failure> {
        match settings.target {
            TargetKind::Grpc => Stator::connect(settings).await.map(Self::Stator),
            TargetKind::Embedded => Stator::open(settings).await.map(Self::Stator),
            TargetKind::Dynamodb => Dynamodb::connect(settings).await.map(Self::Dynamodb),
            TargetKind::Etcd => Etcd::connect(settings).await.map(Self::Etcd),
            TargetKind::Echo => Echo::start(settings).await.map(Self::Echo),
            TargetKind::EchoHttp => EchoHttp::start(settings).await.map(Self::EchoHttp),
        }
    }

    /// The version of the database, and other information about it.
    pub(super) fn version(&self) -> &str {
        match self {
            Self::Stator(stator) => stator.version(),
            Self::Dynamodb(dynamodb) => dynamodb.version(),
            Self::Etcd(etcd) => etcd.version(),
            Self::Echo(echo) => echo.version(),
            Self::EchoHttp(echo) => echo.version(),
        }
    }

    /// Returns the processes whose resource usage is measured: the child process for an echo
    /// server, and the configured processes for other targets.
    pub(super) fn measured(&self, settings: &Settings) -> MeasuredProcesses {
        match self {
            Self::Stator(_) | Self::Dynamodb(_) | Self::Etcd(_) => settings.measured.clone(),
            Self::Echo(echo) => echo.process.measured(),
            Self::EchoHttp(echo) => echo.process.measured(),
        }
    }

    /// Returns the handle of the client with this number.
    pub(super) fn caller(&self, number: usize) -> Caller {
        match self {
            Self::Stator(stator) => Caller::Stator(stator.caller()),
            Self::Dynamodb(dynamodb) => Caller::Dynamodb(dynamodb.caller(number)),
            Self::Etcd(etcd) => Caller::Etcd(etcd.caller(number)),
            Self::Echo(echo) => Caller::Echo(echo.caller(number)),
            Self::EchoHttp(echo) => Caller::Dynamodb(echo.caller(number)),
        }
    }

    /// Closes the database. All clients must have been dropped.
    pub(super) async fn close(self) {
        match self {
            Self::Stator(stator) => stator.close().await,
            // An echo server ends when its pipe closes.
            Self::Dynamodb(_) | Self::Etcd(_) | Self::Echo(_) | Self::EchoHttp(_) => {}
        }
    }
}

/// The handle of one client.
#[derive(Clone)]
pub(super) enum Caller {
    Stator(StatorCaller),
    Dynamodb(DynamodbCaller),
    Etcd(EtcdCaller),
    Echo(EchoCaller),
}

impl Caller {
    /// Executes one operation.
    pub(super) async fn perform(
        &mut self,
        operation: Operation,
    ) -> Result<Success, OperationError> {
        match self {
            Self::Stator(caller) => caller.perform(operation).await,
            Self::Dynamodb(caller) => caller.perform(operation).await,
            Self::Etcd(caller) => caller.perform(operation).await,
            Self::Echo(caller) => caller.perform(operation).await,
        }
    }

    /// Writes several new records in one request.
    pub(super) async fn put_batch(
        &mut self,
        records: Vec<(RecordKey, Bytes)>,
    ) -> Result<(), OperationError> {
        match self {
            Self::Stator(caller) => caller.put_batch(records).await,
            Self::Dynamodb(caller) => caller.put_batch(records).await,
            Self::Etcd(caller) => caller.put_batch(records).await,
            // The echo server does not store records.
            Self::Echo(_) => Ok(()),
        }
    }
}

/// Opens `per_endpoint` connections to each endpoint. The result interleaves the endpoints, so that
/// consecutive clients use different ones.
async fn connect(endpoints: &[String], per_endpoint: usize) -> Result<Vec<Channel>, Failure> {
    let address = |given: &String| {
        let endpoint = Endpoint::from_shared(given.clone());
        endpoint.map(|endpoint| endpoint.connect_timeout(TIMEOUT).tcp_nodelay(true))
    };
    let addresses: Vec<_> = endpoints
        .iter()
        .map(address)
        .collect::<Result<_, _>>()
        .map_err(|error| Failure::usage(format!("--endpoints: {error}")))?;
    let mut channels = Vec::new();
    for _ in 0..per_endpoint {
        for (address, name) in addresses.iter().zip(endpoints) {
            let unreachable = |error| Failure::unavailable(format!("cannot reach {name}: {error}"));
            channels.push(address.connect().await.map_err(unreachable)?);
        }
    }
    Ok(channels)
}

/// The error for an existing table that lacks the workload's index.
fn missing_index(table: &str) -> Failure {
    let text = format!("the table {table} has no global index; give another name with --table");
    Failure::refused(text)
}

/// Converts a status to an error.
fn failed(status: &Status) -> OperationError {
    OperationError { kind: format!("{:?}", status.code()), text: status.message().to_owned() }
}
