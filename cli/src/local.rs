//! `stator local`: runs a server for tests in this process.

mod differences;
mod dynamodb_local;

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;

use clap::error::{ContextKind, ErrorKind};
use stator_embed::{LocalOptions, Risk};
use stator_server::config::{LocalFlags, LogFormat};
use stator_server::telemetry;

pub(super) use self::dynamodb_local::translate_arguments;
use super::output::{Failure, note, note_own_build, print_status};
use super::serve::{STOP_TIMEOUT, raise_open_files};
use super::stop::Stop;
use super::{accept, aws, number};
use crate::node_lines::ReadyLine;

const ADMIN_PORT_OFFSET: u16 = 10_000;
const RISKS: [Risk; 6] = [
    Risk::PartialDefinitions,
    Risk::MissingTriggers,
    Risk::RepeatedKeys,
    Risk::MissingData,
    Risk::DroppedColumns,
    Risk::AmbiguousValues,
];

/// Run a server for tests, in place of DynamoDB Local
///
/// By default, the server keeps its data in memory, writes no file, and has one database for all
/// callers. It accepts all credentials.
///
/// DynamoDB Local's arguments work too: -port, -inMemory, -dbPath, -sharedDb and -cors. With them,
/// the data is in the working directory unless -inMemory is given. Its other arguments are ignored
/// with a note.
#[derive(Debug, clap::Args)]
#[command(args_override_self = true)]
pub(crate) struct Local {
    /// Listen on this port; 0 picks a free one
    #[arg(long, default_value_t = 8000)]
    port: u16,

    /// Listen on this IP address; 0.0.0.0 lets other machines and containers connect [default:
    /// 127.0.0.1]
    #[arg(long, value_name = "ADDRESS", value_parser = parse_host)]
    host: Option<IpAddr>,

    /// Keep the data in the subfolder stator-local of this folder
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,

    /// Keep the data in memory, which is the default
    #[arg(long, conflicts_with = "dir")]
    in_memory: bool,

    /// Give each access key and region its own tables
    #[arg(long)]
    separate_databases: bool,

    /// Create tables at the start from this file or folder, and load their items
    ///
    /// Reads CreateTable requests, the output of describe-table, triggers, serverless.yml, and
    /// templates of CloudFormation or SAM, in JSON or YAML. Data files are named after their table,
    /// as in orders.csv. Can be given several times.
    #[arg(long, value_name = "PATH")]
    init: Vec<PathBuf>,

    /// Set a parameter of the templates, as in Stage=test
    #[arg(long, value_name = "NAME=VALUE", requires = "init", value_parser = parse_parameter)]
    init_parameter: Vec<(String, String)>,

    /// Start with a warning if the files of --init have these risks
    #[arg(long, value_name = "RISK,...", value_delimiter = ',', requires = "init", value_parser = accept::one_of(&RISKS))]
    accept: Vec<Risk>,

    /// Enable Stator's extensions of DynamoDB's API, as on a cluster: an SDK's retry takes effect
    /// once
    #[arg(long)]
    extensions: bool,

    /// Limit tables to their provisioned throughput, to test how a program handles throttling
    #[arg(long)]
    enforce_throughput: bool,

    /// Refuse requests beyond this many per second with ThrottlingException
    #[arg(long, value_name = "PER_SECOND", value_parser = number::from(1..=u32::MAX))]
    rate: Option<u32>,

    #[command(flatten)]
    settings: LocalFlags,

    /// Inject a mild mix of DynamoDB's faults, such as throttling and stale reads; the same seed
    /// gives the same faults
    #[arg(long, value_name = "SEED")]
    realistic: Option<u64>,

    /// Serve the console and metrics on this port; 0 picks a free one [default: --port plus 10000,
    /// if that is free]
    #[arg(long, value_name = "PORT")]
    admin_port: Option<u16>,

    /// Print one line of JSON when the server is ready, instead of text
    #[arg(long)]
    json: bool,

    /// Use DynamoDB Local's defaults: --host 0.0.0.0, the working directory unless -inMemory, and
    /// separate databases unless -sharedDb
    #[arg(long)]
    dynamodb_local_defaults: bool,

    /// Print DynamoDB Local's first lines and the differences, even without its arguments
    #[arg(long, hide = true)]
    dynamodb_local_banner: bool,

    /// Record that arguments of DynamoDB Local were translated
    #[arg(long, hide = true)]
    dynamodb_local_arguments: bool,

    /// Share one database between all callers
    #[arg(long = "sharedDb", hide = true, conflicts_with = "separate_databases")]
    shared_db: bool,
}

fn parse_parameter(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, as in Stage=test")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn parse_host(text: &str) -> Result<IpAddr, String> {
    let address = if text == "localhost" { "127.0.0.1" } else { text };
    address.parse().map_err(|_| "expected an IP address, such as 127.0.0.1 or 0.0.0.0".to_owned())
}

/// Points to this command if another one was given a flag that servers for tests usually have.
pub(super) fn advice(error: &clap::Error) -> &'static str {
    let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let is_for_tests = ["--in-memory", "--port", "--temp"].contains(&flag.as_str());
    match error.kind() {
        ErrorKind::UnknownArgument if is_for_tests => "; `stator local` runs a server for tests",
        _ => "",
    }
}

impl Local {
    /// Applies DynamoDB Local's defaults, if they are asked for. Its arguments alone ask for its
    /// files: without any, its image keeps the data in memory.
    fn with_defaults(mut self) -> Self {
        if self.dynamodb_local_defaults {
            self.host.get_or_insert(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
            self.separate_databases = !self.shared_db;
        }
        if (self.dynamodb_local_defaults || self.dynamodb_local_arguments) && !self.in_memory {
            self.dir.get_or_insert_with(|| ".".into());
        }
        self
    }

    fn host(&self) -> IpAddr {
        self.host.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
    }

    /// The next port is not used, because tests often give it to a second server.
    fn default_admin_port(&self) -> u16 {
        let port = self.port.checked_add(ADMIN_PORT_OFFSET).filter(|_| self.port != 0);
        port.filter(|port| TcpListener::bind((self.host(), *port)).is_ok()).unwrap_or(0)
    }

    fn options(&self) -> LocalOptions {
        let mut options = LocalOptions::new().listen(SocketAddr::new(self.host(), self.port));
        options = options.enforce_throughput(self.enforce_throughput).rate(self.rate.unwrap_or(0));
        let admin_port = self.admin_port.unwrap_or_else(|| self.default_admin_port());
        options = options.admin_listen(SocketAddr::new(self.host(), admin_port));
        if let Some(seed) = self.realistic {
            options = options.realistic(seed);
        }
        if let Some(dir) = &self.dir {
            options = options.dir(dir);
        }
        options = options.separate_databases(self.separate_databases).extensions(self.extensions);
        options = self.init.iter().fold(options, LocalOptions::init);
        options = self.accept.iter().copied().fold(options, LocalOptions::accept);
        for (name, value) in &self.init_parameter {
            options = options.init_parameter(name, value);
        }
        let config = options.config_mut();
        config.log_filter = "warn".to_owned();
        self.settings.0.apply_to(config);
        let origins = config.cors.iter().map(|origin| origin.trim().trim_end_matches('/'));
        config.cors = origins.filter(|origin| !origin.is_empty()).map(str::to_owned).collect();
        options
    }
}

/// Runs the server until it is asked to stop.
pub(crate) async fn run(local: Local) -> Result<(), Failure> {
    let must_separate = local.separate_databases;
    let local = local.with_defaults();
    let mut options = local.options();
    let config = options.config_mut();
    let filter = telemetry::with_requests(&config.log_filter, config.log_requests);
    telemetry::install(LogFormat::Text, &filter).map_err(Failure::usage)?;
    config.triggers.resolve().map_err(Failure::usage)?;
    raise_open_files();
    let mut stop = Stop::listen(false).map_err(Failure::refused)?;
    let server = options.start().await.map_err(Failure::refused)?;
    if must_separate && !server.has_separate_databases() {
        server.close().await;
        return Err(Failure::usage(
            "--separate-databases: the folder already has one database for all callers. Use another folder, or leave the flag out",
        ));
    }
    let (endpoint, admin) = (server.endpoint(), server.admin_endpoint());
    local.differences(endpoint).iter().for_each(note);
    note_own_build();
    if local.json {
        let (endpoint, admin) = (endpoint.to_owned(), admin.map(str::to_owned));
        let line = ReadyLine {
            ready: true,
            node: 1,
            endpoint,
            admin,
            http: None,
            pid: std::process::id(),
        };
        print_status(serde_json::to_string(&line).unwrap_or_default());
    } else {
        let place = local.dir.as_ref().map_or_else(|| "memory".into(), |dir| dir.to_string_lossy());
        print_status(format_args!("listening on {endpoint}, with the data in {place}"));
        if !local.host().is_loopback() {
            print_status(format_args!("other machines can use all data through {}", local.host()));
        }
        if let Some(admin) = admin {
            print_status(format_args!("console and admin port: {admin}"));
        }
        let are_separate = server.has_separate_databases();
        if local.replaces_dynamodb_local() {
            print_status(local.banner(endpoint, !are_separate));
        }
        let database = if are_separate { " --database KEY_REGION" } else { "" };
        print_status(format_args!(
            "To list tables, run: stator table list --endpoints {endpoint}{database}"
        ));
        let command = aws::list_tables(endpoint, false, None);
        print_status(format_args!("To list tables with the AWS CLI, run: {command}\nready"));
    }
    let ended = tokio::select! {
        why = server.failed() => Err(Failure::refused(format_args!("the server has failed: {why}"))),
        _ = stop.requested() => Ok(()),
    };
    stop.no_later_than(STOP_TIMEOUT);
    server.close().await;
    ended
}
