//! The declaration of each setting of a node. [`super::declare`] explains the syntax.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use stator_model::limits::{STREAM_RETENTION_MS, TABLE_PARTITIONS_MAX};

use super::declare::{InCluster, InLocal, declare_settings};
use super::value::{address_or_off, path_or_off, time_or_off};
use super::{
    AccessKeys, ByteSize, EngineKind, GROWING_SCRUB_RATE, LOG_SEGMENT_MIN, LogFormat, MemoryPlan,
    PeerAddress, ReadMode, TriggerSettings, connections,
};

declare_settings! {
    /// The settings of a node.
    #[derive(Clone, Debug, PartialEq)]
    pub struct NodeConfig in |config| config;

    group Common {
        /// Keep the data in this directory, which is created if it does not exist
        data_dir: PathBuf = "stator-data".into(), value: "DIR";

        /// Listen on this address for clients and other nodes
        ///
        /// An address that other machines can reach needs --certs-dir, or else --insecure.
        listen: SocketAddr = (Ipv4Addr::LOCALHOST, 7400).into();

        /// Advertise this address to clients and other nodes
        ///
        /// Needed with a host name, or if the address is translated, as for containers and in
        /// clouds.
        advertise: Option<String> = None,
            value: "HOST:PORT",
            shown_default: "the value of --listen",
            cluster: InCluster::NoNode;

        /// Create a cluster of these nodes, this one included; give each of them the same list
        ///
        /// The addresses are those of --advertise. The list matters only at the first start.
        /// Without it and --join, the node is a cluster of its own.
        initial_nodes: Vec<String> = Vec::new(), value: "HOST:PORT,...";

        /// Join the existing cluster of this node; several can be given, of which one must answer
        ///
        /// The node joins at its first start. Later starts refuse a data directory that belongs to
        /// another cluster. Together with --initial-nodes, list all nodes here: the founders then
        /// create a cluster only if all nodes answer that they have none.
        join: Vec<String> = Vec::new(), value: "HOST:PORT,...", cluster: InCluster::NoNode;

        /// Require TLS, and a key or a certificate of each caller; the folder has ca.crt, node.crt,
        /// node.key and cluster.secret
        ///
        /// `stator cert create` writes such folders. The node reloads certificates that change.
        /// Without node.crt, it uses tls.crt and tls.key.
        certs_dir: Option<PathBuf> = None, value: "DIR", cluster: InCluster::NoNode;

        /// Keep backups in this folder, or in s3://BUCKET/PREFIX?endpoint=URL&region=NAME
        ///
        /// All nodes of a cluster need the same store. With &kms-key=KEY, S3 encrypts new objects
        /// with that key.
        backup_store: Option<String> = None,
            value: "URL",
            shown_default: "on a single node, backups in --data-dir",
            local: InLocal::Help("Keep backups, exports and the files for imports in this \
                folder, or in s3://BUCKET/PREFIX?endpoint=URL [default: with the data]");

        /// Name the zone of this node, such as its rack or data center; the replicas of a partition
        /// are placed in different zones
        zone: Option<String> = None, value: "NAME", cluster: InCluster::NoNode;

        /// Limit the memory for caches, buffers and queues; at least 128MiB
        ///
        /// In a container or a service with a memory limit, the default is half of that limit, and
        /// that of --vector-memory is a quarter.
        memory: ByteSize = ByteSize::mib(512),
            shown_default: "a quarter of the machine's, at least 512MiB",
            allowed: ByteSize::new(MemoryPlan::TOTAL_MIN)..;
    }

    group Cluster {
        /// Name the region of this cluster, for replication between clusters; the same on all of
        /// its nodes
        region: String = "local".into(), value: "NAME";

        /// Give this node labels, as in eu,ssd; a table with a label stays on the nodes that have
        /// it
        labels: Vec<String> = Vec::new(), value: "LABEL,...";

        /// Store only the tables that have one of this node's labels
        dedicated: bool = false;

        /// Replace the replicas of a node that has been down for this long; off leaves it to
        /// `stator node remove`
        ///
        /// Give all nodes the same value: the node that leads the catalog decides.
        replace_after: Option<Duration> = Some(Duration::from_secs(600)), parse: time_or_off;

        /// Keep the cluster at this data format, so that it can go back to an older version
        ///
        /// Give all nodes the same value. `stator admin release-format` ends the hold.
        hold_format: Option<u32> = None, value: "FORMAT";

        /// Upgrade data below format 8 without waiting for these lost nodes
        ///
        /// They must never run an older version again.
        upgrade_without: Vec<u64> = Vec::new(), value: "NODE,...";

        /// After SIGTERM, fail the readiness checks and keep serving for this time
        ///
        /// Load balancers can move their clients meanwhile. The maximum is 10m.
        stop_delay: Duration = Duration::ZERO,
            shown_default: "0s",
            allowed: ..=Duration::from_secs(600);

        /// Connect to another node at this address instead of the one that it advertises, for
        /// example through a tunnel
        ///
        /// NODE is its id, which `stator status` shows. The nodes in --initial-nodes have the ids
        /// 1, 2, 3 and so on, in the order of the list.
        peer_address: Vec<PeerAddress> = Vec::new(), value: "NODE=HOST:PORT,...";
    }

    group Listeners {
        /// Serve the console, /livez, /readyz and /metrics on this address, or `off`
        admin_listen: Option<SocketAddr> = Some((Ipv4Addr::LOCALHOST, 7401).into()),
            value: "IP:PORT|off",
            shown_default: "as --listen, with the next port",
            parse: address_or_off;

        /// Without TLS, also serve /metrics and the console under these host names
        admin_hosts: Vec<String> = Vec::new(), value: "NAME,...";

        /// Serve DynamoDB's API on this address, too, as in 127.0.0.1:8000
        ///
        /// The port of --listen serves it as well. This one serves nothing else.
        http_listen: Option<SocketAddr> = None, cluster: InCluster::FirstNode;

        /// Allow web pages of these origins to use DynamoDB's API, as in http://localhost:3000, or
        /// '*' for all
        cors: Vec<String> = Vec::new(),
            value: "ORIGIN,...",
            local: InLocal::Help("Allow web pages of these origins, as in http://localhost:3000, \
                or '*' for all");
    }

    group Security {
        /// Serve connections without TLS and callers without a key, on any address
        ///
        /// Everybody who can reach the port can read and write all data. With --certs-dir, this
        /// lasts until `stator cert require-tls`.
        insecure: bool = false;

        /// Without TLS, let other machines view and change data in the console
        insecure_console: bool = false,
            local: InLocal::Help("Let other machines and containers view and change data in the \
                console");

        /// Read the cluster's secret from this file, once at the start
        cluster_secret: Option<PathBuf> = None, shown_default: "cluster.secret in --certs-dir";

        /// Also accept the ids and secrets in this folder for the keys of `stator key create`
        ///
        /// Each file has the name of its key, and the format of ~/.aws/credentials. The node
        /// reloads files that change.
        key_secrets: Option<PathBuf> = None, value: "DIR";

        /// Record changes and refused callers in this file, or `off`
        audit_log: Option<PathBuf> = None,
            value: "FILE|off",
            shown_default: "with --certs-dir, audit.log in --data-dir",
            parse: path_or_off,
            cluster: InCluster::NoNode;

        /// Also record who reads and writes the items of which table
        audit_items: bool = false;

        /// Limit the disk space of the audit log and its older files; at least 1MiB
        audit_budget: ByteSize = ByteSize::mib(100), allowed: ByteSize::mib(1)..;

        /// Require a key in this file of each caller; the format is that of ~/.aws/credentials
        ///
        /// One key can also be given as STATOR_ACCESS_KEY_ID and STATOR_SECRET_ACCESS_KEY. These
        /// keys may do everything that no table's policy denies. Over TLS, they serve only
        /// DynamoDB's API. The node reloads the file when it changes.
        access_keys_file: Option<PathBuf> = None, name: "access_keys";

        /// With access keys, refuse requests whose signature leaves out their body
        ///
        /// Some clients send them over TLS, so a proxy may pass them on.
        require_signed_bodies: bool = false;

        /// With --access-keys and without TLS, accept other nodes and regions
        ///
        /// They show no key, so everybody who reaches --listen can pose as one, and use all data.
        insecure_peers: bool = false;

        /// Name the cluster's account in ARNs and policies; the same on all nodes
        ///
        /// Without it, ARNs have the account 000000000000, and a Deny applies whatever account it
        /// names.
        account: Option<String> = None, value: "ID";

        /// Declare that --data-dir is on an encrypted disk, so that tables may have an
        /// SSESpecification
        encrypted_disk: bool = false;
    }

    group Backups {
        /// Sign requests to the bucket with the key in this file, or with the machine's `role`
        ///
        /// The file has the format of ~/.aws/credentials, with one key. A change takes effect
        /// within a second.
        backup_credentials: Option<PathBuf> = None,
            value: "FILE|role",
            shown_default: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

        /// Encrypt backups with the last key in this file, and read them with any of its keys
        ///
        /// Each line has 32 random bytes in base64. The node reads the file at its start. Give all
        /// nodes the same file.
        backup_keys: Option<PathBuf> = None;

        /// Upload the changes of tables with point-in-time recovery this often; from 1s to 5m
        backup_interval: Duration = Duration::from_secs(60),
            allowed: Duration::from_secs(1)..=Duration::from_secs(300);

        /// Limit the rate at which the node copies tables to the backup store, per second; at least
        /// 1MiB
        backup_rate: ByteSize = ByteSize::mib(40), allowed: ByteSize::mib(1)..;

        /// Give the backup store labels, and refuse to back up tables with other ones
        ///
        /// Give all nodes the same value. An empty one accepts only tables without a label.
        backup_labels: Option<Vec<String>> = None,
            value: "LABEL,...",
            shown_default: "accept all tables";

        /// Also allow restores from these stores, such as a protected copy; they are only read
        ///
        /// Each has the form of --backup-store. All nodes of a cluster need the same list.
        restore_stores: Vec<String> = Vec::new(), value: "URL,...";

        /// Sign requests to the --restore-stores with this key
        restore_credentials: Option<PathBuf> = None,
            value: "FILE|role",
            shown_default: "as for --backup-store";

        /// Let exports and imports also use these buckets, as in s3://files,s3://team-*/PREFIX
        ///
        /// A * matches the rest of a bucket's name. A URL without parameters takes those of
        /// --backup-store. All buckets use --backup-credentials. All nodes need the same list.
        transfer_buckets: Vec<String> = Vec::new(),
            value: "URL,...",
            local: InLocal::Help("Let exports and imports also use these buckets, as in \
                s3://files");
    }

    group Streams {
        /// Keep the changes in streams for this long
        stream_retention: Duration = Duration::from_millis(STREAM_RETENTION_MS);

        /// Limit the disk space for the changes of one partition; the oldest are deleted first
        change_log_budget: ByteSize = ByteSize::mib(8 * 1024);
    }

    group Logs {
        /// Write the log to standard error in this format: text or json
        log_format: LogFormat = LogFormat::Text, value: "FORMAT";

        /// Log messages from this level: error, warn, info, debug or trace; also by module, as in
        /// info,stator_consensus=debug
        log_filter: String = "info".into(),
            value: "FILTER",
            local: InLocal::Help("Log these messages: error, warn, info, debug or trace, also by \
                module [default: warn]");

        /// Log each request, with its table, result and duration
        log_requests: bool = false,
            local: InLocal::Help("Log each request, with its table, result and duration");

        /// Log each request that takes at least this long; 0 disables it
        slow_request: Duration = Duration::from_millis(500),
            allowed: Duration::ZERO..=Duration::from_secs(600);

        /// Send traces to this OpenTelemetry collector over HTTP, as in http://localhost:4318
        ///
        /// It needs a build with the feature `otlp`, such as those in the packages.
        otlp_endpoint: Option<String> = None,
            value: "URL",
            local: InLocal::Help("Send traces to this OpenTelemetry collector over HTTP, as in \
                http://localhost:4318");
    }

    group Repair {
        /// Rebuild the engine of this node from the other nodes, which must be running
        ///
        /// For an engine that is damaged, or that may lack data after a power cut. The old engine
        /// is kept beside the new one. Give this for one start only: each start with it rebuilds
        /// the engine again.
        rebuild_engine: bool = false;

        /// Start from a data directory that was refused as an old copy, and accept the loss of
        /// later writes
        ///
        /// The error of the refused node names the code. A code is valid for that one refusal.
        accept_data_loss: Option<String> = None, value: "CODE";
    }

    group More {
        /// Store the data with this engine: fjall or sled; a data directory cannot change it
        engine: EngineKind = EngineKind::Fjall, value: "NAME";

        /// Limit the disk space of the write-ahead log; at least four times --log-segment
        ///
        /// A replica that lags more than the log covers gets a snapshot instead.
        log_budget: ByteSize = ByteSize::mib(1024);

        /// Set the size of the log's files, a multiple of 4KiB from 8MiB to 1GiB
        log_segment: ByteSize = ByteSize::mib(64), allowed: LOG_SEGMENT_MIN..=ByteSize::mib(1024);

        /// Refuse writes when less disk space than this is free, so that the disk never fills up
        ///
        /// The limit is higher while the engine needs more space to merge its files.
        min_free: ByteSize = ByteSize::mib(256), allowed: ByteSize::mib(1)..;

        /// Limit the rate of all snapshots that the node sends to lagging replicas, per second; at
        /// least 1MiB
        snapshot_rate: ByteSize = ByteSize::mib(64), allowed: ByteSize::mib(1)..;

        /// Check the stored data for damage in the background at this rate per second; 0 disables
        /// it
        ///
        /// The node reads its items, its log and the backups again, and compares its replicas with
        /// those of other nodes. At the default value, a large node raises the rate to check its
        /// items within a week.
        scrub_rate: ByteSize = GROWING_SCRUB_RATE;

        /// Serve strongly consistent reads after a majority confirms the leader (read-index), or by
        /// leader lease (lease)
        ///
        /// A lease saves a round trip, but can return old data after a virtual machine was paused.
        reads: ReadMode = ReadMode::ReadIndex, value: "HOW";

        /// Give up on a request after this time, unless the client sets a deadline
        request_timeout: Duration = Duration::from_secs(5),
            allowed: Duration::from_millis(10)..=Duration::from_secs(600);

        /// Limit the connections of clients; a new one replaces the longest idle one
        ///
        /// The limit of open files can lower it. With less than 256MiB of --memory, the default is
        /// lower.
        max_connections: usize = connections::DEFAULT, allowed: 1..=65_536;

        /// Limit the number of requests in flight; more are refused as throttled
        max_in_flight_requests: usize = 4096, allowed: 1..=1_000_000;

        /// Create tables with this many partitions, unless the request sets the number; at most
        /// 1024
        table_partitions: u32 = 4, allowed: 1..=TABLE_PARTITIONS_MAX;

        /// Use this many threads for large queries, scans and batches, and as many again to read
        /// changes for global indexes and other regions
        query_threads: usize = 4, allowed: 1..=256;

        /// Split a partition when its items exceed this size
        ///
        /// Give all nodes the same value: the node that leads the catalog decides.
        split_size: ByteSize = ByteSize::mib(4096), allowed: ByteSize::mib(1)..;

        /// Use up to this much memory for vector indexes, in addition to --memory
        vector_memory: Option<ByteSize> = None,
            shown_default: "as --memory",
            local: InLocal::Help("Use up to this much memory for the vector indexes of each \
                database [default: 512MiB]");
    }

    other_fields {
        /// The settings for the calls of triggers.
        triggers: TriggerSettings = TriggerSettings::default();
        /// The keys in `access_keys_file` and in the environment. Without any, only certificates
        /// protect the node.
        access_keys: AccessKeys = AccessKeys::default();
        /// Whether to enforce provisioned throughput whatever the cluster says. Only servers for
        /// tests set it.
        enforces_throughput: bool = false;
        /// Whether DynamoDB's API over HTTP has Stator's extensions, such as calls that take effect
        /// once. Only servers for tests clear it, so that a test that passes there passes on AWS.
        has_extensions: bool = true;
        /// The most requests per second of all anonymous callers, or 0. Only servers for tests set
        /// it.
        anonymous_rate: u32 = 0;
        /// The timing and limits of Raft groups. Only tests change them, because they must be the
        /// same on all nodes (R2).
        timing: stator_consensus::Config = stator_consensus::Config::default();
        /// The newest format that this node supports. Tests change it to act as another version.
        newest_format: u32 = crate::formats::NEWEST;
        /// The file of simulated faults. Only builds with the feature `faults` set and read it.
        faults: Option<PathBuf> = None;
    }
}
