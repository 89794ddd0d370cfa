use std::fs;
use std::time::Duration;

use super::{
    ByteSize, ConfigError, EngineKind, LOG_SEGMENT_MIN, LogFormat, MemoryDefaults, NodeConfig,
    PeerAddress, ReadMode, Source, WRITE_BYTES_MAX,
};

#[cfg(feature = "cli")]
mod flags;
mod names;
mod sources;
mod units;
mod values;

const NO_VARIABLES: [(String, String); 0] = [];

fn variables(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}

fn load(
    file: Option<&std::path::Path>,
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<NodeConfig, ConfigError> {
    super::load(file, variables, &Source::default(), MemoryDefaults::default())
}

fn build(text: &str) -> Result<NodeConfig, ConfigError> {
    Source::from_toml(text)?.build(&[], MemoryDefaults::default())
}

/// The error message for a config file with this text.
fn refusal(text: &str) -> String {
    let line = build(text).expect_err(text).to_string();
    assert_eq!(line.lines().count(), 1, "{line:?}");
    line
}

fn built(text: &str) -> NodeConfig {
    build(text).expect(text)
}

#[test]
fn an_empty_config_gives_the_defaults() {
    assert_eq!(built(""), NodeConfig::default());
    assert_eq!(load(None, NO_VARIABLES).expect("valid"), built(""));
}

#[test]
fn a_file_sets_everything() {
    let config = built(
        r#"
        data_dir = "/var/lib/stator"
        listen = "0.0.0.0:7500"
        advertise = "db1.example:7500"
        require_signed_bodies = true
        insecure_peers = true
        account = "012345678901"
        encrypted_disk = true
        certs_dir = "/etc/stator"
        audit_log = "/var/log/audit"
        audit_items = true
        audit_budget = "1GiB"
        backup_store = "s3://backups"
        backup_credentials = "role"
        transfer_buckets = ["s3://files"]
        backup_interval = "4s"
        backup_rate = "8MiB"
        restore_stores = ["/mnt/copy"]
        restore_credentials = "/etc/reader"
        admin_listen = "127.0.0.1:9000"
        http_listen = "127.0.0.1:8000"
        admin_hosts = ["db1.internal"]
        cors = ["http://localhost:3000"]
        initial_nodes = ["db1.example:7500", "db2.example:7500"]
        peer_address = ["2=127.0.0.1:9002", "3 = tunnel:9003"]
        zone = "z1"
        region = "eu"
        engine = "sled"
        memory = "1GiB"
        log_budget = "256MiB"
        log_segment = 16777216
        min_free = "1 gib"
        snapshot_rate = "32MiB"
        scrub_rate = 0
        replace_after = "off"
        stream_retention = "1h"
        change_log_budget = "1GiB"
        reads = "lease"
        insecure = true
        rebuild_engine = true
        accept_data_loss = "c0de"
        log_format = "json"
        log_filter = "info,stator_server=debug"
        slow_request = "1s"
        log_requests = true
        otlp_endpoint = "http://localhost:4318"
        insecure_console = true
        request_timeout = "250ms"
        max_connections = 10
        max_in_flight_requests = 20
        table_partitions = 8
        query_threads = 2
        "#,
    );
    let expected = NodeConfig {
        data_dir: "/var/lib/stator".into(),
        listen: "0.0.0.0:7500".parse().expect("address"),
        advertise: Some("db1.example:7500".into()),
        admin_listen: Some("127.0.0.1:9000".parse().expect("address")),
        http_listen: Some("127.0.0.1:8000".parse().expect("address")),
        admin_hosts: vec!["db1.internal".into()],
        cors: vec!["http://localhost:3000".into()],
        initial_nodes: vec!["db1.example:7500".into(), "db2.example:7500".into()],
        join: Vec::new(),
        peer_address: vec![
            PeerAddress { node: 2, address: "127.0.0.1:9002".into() },
            PeerAddress { node: 3, address: "tunnel:9003".into() },
        ],
        zone: Some("z1".into()),
        region: "eu".into(),
        engine: EngineKind::Sled,
        memory: ByteSize::mib(1024),
        log_budget: ByteSize::mib(256),
        log_segment: ByteSize::mib(16),
        min_free: ByteSize::mib(1024),
        snapshot_rate: ByteSize::mib(32),
        scrub_rate: ByteSize::new(0),
        replace_after: None,
        stream_retention: Duration::from_secs(3600),
        change_log_budget: ByteSize::mib(1024),
        reads: ReadMode::Lease,
        insecure: true,
        require_signed_bodies: true,
        insecure_peers: true,
        account: Some("012345678901".into()),
        encrypted_disk: true,
        certs_dir: Some("/etc/stator".into()),
        audit_log: Some("/var/log/audit".into()),
        audit_items: true,
        audit_budget: ByteSize::mib(1024),
        backup_store: Some("s3://backups".into()),
        backup_credentials: Some("role".into()),
        transfer_buckets: vec!["s3://files".into()],
        backup_interval: Duration::from_secs(4),
        backup_rate: ByteSize::mib(8),
        restore_stores: vec!["/mnt/copy".into()],
        restore_credentials: Some("/etc/reader".into()),
        rebuild_engine: true,
        accept_data_loss: Some("c0de".into()),
        log_format: LogFormat::Json,
        log_filter: "info,stator_server=debug".into(),
        slow_request: Duration::from_secs(1),
        log_requests: true,
        otlp_endpoint: Some("http://localhost:4318".into()),
        insecure_console: true,
        request_timeout: Duration::from_millis(250),
        max_connections: 10,
        max_in_flight_requests: 20,
        table_partitions: 8,
        query_threads: 2,
        ..NodeConfig::default()
    };
    assert_eq!(config, expected);
    assert_eq!((config.peer_address(2), config.peer_address(1)), (Some("127.0.0.1:9002"), None));
}

#[test]
fn access_keys_come_from_a_file_and_from_variables() {
    let dir = tempfile::tempdir().expect("tempdir");
    let file = dir.path().join("credentials");
    let key =
        |id: &str| format!("[{id}]\naws_access_key_id = {id}\naws_secret_access_key = hidden\n");
    fs::write(&file, key("FILED")).expect("written");
    let file = file.display().to_string();
    let given = |id: &str, secret: &str| {
        load(
            None,
            variables(&[
                ("STATOR_ACCESS_KEYS", &file),
                ("STATOR_ACCESS_KEY_ID", id),
                ("STATOR_SECRET_ACCESS_KEY", secret),
            ]),
        )
    };
    let keys = given("GIVEN", "hidden").expect("valid").access_keys;
    assert!(keys.get("FILED").is_some() && keys.get("GIVEN").is_some());
    let twice = given("FILED", "other").expect_err("twice").to_string();
    assert_eq!(twice, "environment: the access key FILED is given twice, with different secrets");
    let missing = refusal("access_keys = '/none/such'");
    assert!(missing.starts_with("invalid access_keys = /none/such: "), "{missing}");
}

#[test]
fn a_port_with_access_keys_lacks_only_encryption() {
    let refused = |variable: &str| {
        let key = [("STATOR_ACCESS_KEY_ID", "KEY"), ("STATOR_SECRET_ACCESS_KEY", "hidden")];
        let given = variables(&[key[0], key[1], (variable, "0.0.0.0:8000")]);
        load(None, given).expect_err("reachable").to_string()
    };
    let both = "connections are neither encrypted nor authenticated;";
    assert!(refused("STATOR_HTTP_LISTEN").contains("connections are not encrypted;"));
    assert!(refused("STATOR_LISTEN").contains("connections are not encrypted;"));
    assert!(refusal("http_listen = '0.0.0.0:8000'").contains(both));
}

#[test]
fn web_pages_are_allowed_by_their_origins() {
    assert_eq!(
        built("cors = 'http://a:1,https://b.example'").cors,
        ["http://a:1", "https://b.example"]
    );
    assert_eq!(built("cors = '*'").cors, ["*"]);
    for wrong in [
        "http://a/",
        "a.example",
        "HTTP://a",
        "://a",
        "http://",
        "null",
        "http://a:80",
        "https://*.a",
    ] {
        assert!(refusal(&format!("cors = '{wrong}'")).contains("expected the origin"), "{wrong}");
    }
}

#[test]
fn the_error_for_a_multi_line_value_has_one_line() {
    let wrong = Source::from_env(variables(&[("STATOR_ENGINE", "sled\r\nfjall\n")]));
    let line = wrong.expect_err("wrong").to_string();
    assert!(line.starts_with("environment: invalid STATOR_ENGINE = sled fjall: "), "{line}");
    assert_eq!(line.lines().count(), 1);
    refusal("engine = \"\"\"sled\nfjall\"\"\"");
    refusal("\"a\\nb\" = 1");
}

#[test]
fn lists_are_arrays_in_a_file_and_commas_elsewhere() {
    let joined = Source::from_env(variables(&[("STATOR_JOIN", "a:1, b:2,")]));
    assert_eq!(joined.expect("valid").values().join, ["a:1", "b:2"]);
    assert_eq!(built("join = ['a:1', 'b:2']").join, ["a:1", "b:2"]);
}

#[test]
fn an_unknown_key_is_reported_with_a_suggestion() {
    let line = refusal("memroy = '1GiB'");
    assert!(
        line.starts_with("unknown setting memroy (perhaps memory): the settings are"),
        "{line}"
    );
    assert!(refusal("request-timeout = '5s'").contains("(perhaps request_timeout)"));
    assert!(refusal("colour = 1").starts_with("unknown setting colour: "), "no similar setting");
    assert!(refusal("[timing]\ntick = 1").starts_with("unknown setting [timing]: "), "R2");
    for (text, meant) in [
        (
            "[log]\nbugdet = '1GiB'",
            "unknown setting [log] (perhaps log_budget): there are no sections",
        ),
        ("[node]\nlisten = '127.0.0.1:1'", "unknown setting [node] (perhaps listen)"),
        ("[memroy]", "unknown setting [memroy] (perhaps memory)"),
    ] {
        assert!(refusal(text).starts_with(meant), "{}", refusal(text));
    }
}

#[test]
fn errors_name_the_file_and_line() {
    let dir = tempfile::tempdir().expect("tempdir");
    let file = dir.path().join("stator.toml");
    fs::write(&file, "# ours\nregion = 'a'\nzone = \n").expect("written");
    let line = load(Some(&file), NO_VARIABLES).expect_err("wrong").to_string();
    assert!(line.starts_with(&format!("{}: line 3 is not valid TOML: ", file.display())), "{line}");
    assert_eq!(line.lines().count(), 1);
    fs::write(&file, "zone = 1979-05-27").expect("written");
    let line = load(Some(&file), NO_VARIABLES).expect_err("wrong").to_string();
    assert!(
        line.starts_with(&format!("{}: invalid zone = 1979-05-27: ", file.display())),
        "{line}"
    );
    let absent = dir.path().join("absent.toml");
    let line = load(Some(&absent), NO_VARIABLES).expect_err("absent").to_string();
    assert!(line.starts_with(&format!("cannot read config = {}", absent.display())), "{line}");
}

#[test]
fn a_file_may_be_saved_in_other_encodings_of_unicode() {
    let dir = tempfile::tempdir().expect("tempdir");
    let file = dir.path().join("stator.toml");
    let text = "\u{feff}region = 'filed'\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        fs::write(&file, bytes).expect("written");
        let settings = Source::from_file(&file).expect("read");
        assert_eq!(settings.values().region, "filed");
    }
    fs::write(&file, b"# a caf\xe9\nzone = 'a'").expect("written");
    let line = Source::from_file(&file).expect_err("Latin-1").to_string();
    assert!(line.contains("line 1 is not UTF-8 (byte 0xE9)"), "{line}");
}

#[test]
fn the_admin_port_defaults_to_the_next_port() {
    let admin = |text: &str| built(text).admin_listen.map(|address| address.to_string());
    assert_eq!(admin("listen = '127.0.0.1:8000'").as_deref(), Some("127.0.0.1:8001"));
    assert_eq!(admin("listen = '127.0.0.1:0'").as_deref(), Some("127.0.0.1:0"));
    assert_eq!(admin("admin_listen = 'off'"), None);
    assert!(refusal("listen = '127.0.0.1:65535'").starts_with("invalid listen = 127.0.0.1:65535"));
    assert!(built("listen = '127.0.0.1:65535'\nadmin_listen = 'off'").admin_listen.is_none());
}

#[test]
fn binding_beyond_loopback_needs_insecure() {
    for address in ["0.0.0.0:7400", "10.0.0.1:7400", "[::]:7400", "[::ffff:10.0.0.1]:7400"] {
        let line = refusal(&format!("listen = '{address}'\nadvertise = 'a:1'"));
        assert!(line.starts_with(&format!("invalid listen = {address}: ")), "{line}");
        assert!(line.contains("--insecure"), "{line}");
        built(&format!("listen = '{address}'\nadvertise = 'a:1'\ninsecure = true"));
    }
    for address in ["127.0.0.1:7400", "127.8.8.8:7400", "[::1]:7400", "[::ffff:127.0.0.1]:7400"] {
        built(&format!("listen = '{address}'"));
    }
    assert!(
        refusal("admin_listen = '10.0.0.1:80'").starts_with("invalid admin_listen = 10.0.0.1:80")
    );
}

#[test]
fn tls_settings_are_refused_and_never_suggested() {
    for text in ["[tls]", "[tls]\ncertificate = 'a.pem'", "tls = true", "tls_key = 'b.pem'"] {
        assert!(refusal(text).contains("set certs_dir"), "{text}");
    }
    assert!(!refusal("colour = 1").contains("tls"));
}

#[test]
fn errors_name_the_invalid_value_and_the_allowed_ones() {
    for (text, start, allowed) in [
        ("listen = 'db1:7400'", "listen = \"db1:7400\"", "an IP address and a port"),
        ("listen = 7400", "listen = 7400", "an IP address and a port"),
        ("admin_listen = 'no'", "admin_listen = \"no\"", "or off"),
        (
            "admin_listen = '127.0.0.1:7400'",
            "admin_listen = 127.0.0.1:7400",
            "this is the address of listen",
        ),
        (
            "listen = '0.0.0.0:1'\ninsecure = true\njoin = 'a:1'",
            "listen = 0.0.0.0:1",
            "set advertise",
        ),
        ("advertise = 'here'", "advertise = here", "expected HOST:PORT"),
        ("advertise = 'a b:1'", "advertise = a b:1", "HOST:PORT"),
        ("advertise = '10.0.0:1'", "advertise = 10.0.0:1", "HOST:PORT"),
        ("advertise = '0.0.0.0:1'", "advertise = 0.0.0.0:1", "HOST:PORT"),
        ("advertise = 'a:0'", "advertise = a:0", "HOST:PORT"),
        ("advertise = \"a\\n:1\"", "advertise = a\\n:1", "HOST:PORT"),
        ("join = ['a']", "join = a", "HOST:PORT"),
        ("join = ['a:1', 'a:1']", "join = a:1,a:1", "in the list twice"),
        ("initial_nodes = ['a:1']", "initial_nodes = a:1", "own address, 127.0.0.1:7400"),
        (
            "initial_nodes = ['a:1', 'b:1', 'c:1', 'd:1']\njoin = ['a:1']",
            "initial_nodes = a:1,b:1,c:1,d:1",
            "at most three nodes",
        ),
        ("peer_address = ['2']", "peer_address = [\"2\"]", "a node's id and its address"),
        ("peer_address = '0=a:1'", "peer_address = 0=a:1", "from 1"),
        ("peer_address = '2=a'", "peer_address = 2=a", "HOST:PORT"),
        ("peer_address = '2=a:1,2=b:1'", "peer_address = 2=b:1", "in the list twice"),
        ("region = ''", "region = ", "1 to 64 letters"),
        ("zone = 'a b'", "zone = a b", "1 to 64 letters"),
        ("engine = 'rocksdb'", "engine = \"rocksdb\"", "fjall or sled"),
        ("engine = 'memory'", "engine = memory", "fjall or sled"),
        ("memory = '127MiB'", "memory = 127MiB", "at least 128MiB"),
        ("log_segment = '4KiB'", "log_segment = 4KiB", "from 8MiB to 1GiB"),
        ("log_segment = '10000001B'", "log_segment = 10000001B", "a multiple of 4KiB"),
        ("log_budget = '255MiB'", "log_budget = 255MiB", "four times log_segment, 256MiB"),
        ("min_free = 0", "min_free = 0B", "at least 1MiB"),
        ("backup_rate = 0", "backup_rate = 0B", "at least 1MiB"),
        ("snapshot_rate = 0", "snapshot_rate = 0B", "at least 1MiB"),
        ("split_size = 0", "split_size = 0B", "at least 1MiB"),
        ("stop_delay = '11m'", "stop_delay = 11m", "at most 10m"),
        ("reads = 'quorum'", "reads = \"quorum\"", "lease or read-index"),
        ("insecure = 'yes'", "insecure = \"yes\"", "true or false"),
        ("log_format = 'xml'", "log_format = \"xml\"", "text or json"),
        ("log_filter = ' '", "log_filter = ", "error, warn, info, debug or trace"),
        ("slow_request = '11m'", "slow_request = 11m", "from 0ms to 10m"),
        ("request_timeout = '9ms'", "request_timeout = 9ms", "from 10ms to 10m"),
        ("request_timeout = 5", "request_timeout = 5", "a unit, ms, s, m, h or d"),
        ("max_connections = 0", "max_connections = 0", "from 1 to 65536"),
        ("max_in_flight_requests = -1", "max_in_flight_requests = -1", "a whole number"),
        ("table_partitions = 1025", "table_partitions = 1025", "from 1 to 1024"),
        ("query_threads = 2.5", "query_threads = 2.5", "a whole number"),
    ] {
        let line = refusal(text);
        assert!(line.starts_with(&format!("invalid {start}: ")), "{text}: {line}");
        assert!(line.contains(allowed), "{text}: {line}");
    }
}

#[test]
fn timing_is_validated_and_the_read_mode_controls_leases() {
    let mut config = NodeConfig::default();
    assert!(config.consensus().leases && !config.consensus().trusts_clock);
    config.reads = ReadMode::Lease;
    assert!(config.consensus().trusts_clock);
    config.timing.election_ticks = 21;
    let line = config.validate().expect_err("too long").to_string();
    assert!(line.starts_with("election_ticks = 21"), "{line}");
}

#[test]
fn the_advertised_address_defaults_to_the_listen_address() {
    let listening = "127.0.0.1:50123".parse().expect("address");
    assert_eq!(built("listen = '127.0.0.1:0'").advertised(listening), "127.0.0.1:50123");
    assert_eq!(built("advertise = 'db:1'").advertised(listening), "db:1");
}

#[test]
fn the_largest_item_fits_into_an_entry_of_the_smallest_log() {
    use stator_model::{AttributeValue, EncodedItem, Item, limits};
    // The worst case: an empty string in a list counts as one byte of item size, but is stored in
    // four.
    let texts = vec![AttributeValue::from(""); limits::ITEM_BYTES_MAX - 8];
    let item = Item::from([("a".to_owned(), AttributeValue::L(texts))]);
    let item = EncodedItem::encode(&item);
    let size = item.check().expect("an item").size;
    assert!((limits::ITEM_BYTES_MAX - 8..=limits::ITEM_BYTES_MAX).contains(&size), "{size}");
    assert!(item.as_bytes().len() > 3 * size && item.as_bytes().len() < WRITE_BYTES_MAX);

    let smallest = NodeConfig { log_segment: LOG_SEGMENT_MIN, ..NodeConfig::default() };
    smallest.validate().expect("allowed");
    let record = smallest.log_segment.bytes() as usize / 4 - (16 << 10);
    assert!(smallest.entry_bytes_max() >= 256 << 10);
    assert!(smallest.entry_bytes_max() + item.as_bytes().len() <= record);
    assert_eq!(
        NodeConfig::default().entry_bytes_max(),
        smallest.entry_bytes_max(),
        "other nodes may have the smallest log"
    );
}

#[test]
fn the_list_of_founders_must_fit_in_a_header() {
    let node = |n: usize, bytes: usize| format!("{:0>bytes$}:1", format!("n{n}"));
    let list = |count: usize, bytes: usize| {
        let mut nodes: Vec<String> = (1..count).map(|n| node(n, bytes)).collect();
        nodes.push("127.0.0.1:7400".to_owned());
        let bytes = nodes.join(",").len();
        (bytes, NodeConfig { initial_nodes: nodes, ..NodeConfig::default() }.validate())
    };
    let (bytes, checked) = list(64, 61);
    assert!(bytes <= 4096 && checked.is_ok(), "{bytes}: {checked:?}");
    let (bytes, checked) = list(64, 62);
    assert!(bytes > 4096, "{bytes}");
    let why = checked.expect_err("too long").to_string();
    assert!(why.contains("initial_nodes") && why.contains("4096 bytes"), "{why}");
}
