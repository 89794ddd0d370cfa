//! `cluster.json`: the settings of a directory's cluster, and the addresses of its nodes. Programs may read it.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};
use stator_server::config::{EngineKind, engine_name};

/// The name of the record file in the cluster's directory.
pub(crate) const FILE: &str = "cluster.json";
/// The format version of `cluster.json`. Other versions are refused.
const FORMAT: u32 = 1;
/// The maximum size of `cluster.json`, far above that of any valid file.
const BYTES_MAX: u64 = 1 << 20;

/// The contents of `cluster.json`. Each list has one element per node, in node order.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct Record {
    /// The format of this file.
    pub(crate) format: u32,
    /// The engine of all nodes.
    #[serde(with = "engine_name")]
    pub(crate) engine: EngineKind,
    /// The first node's port.
    pub(crate) base_port: u16,
    /// The addresses for clients.
    pub(crate) endpoints: Vec<String>,
    /// The nodes' admin ports.
    pub(crate) admin: Vec<String>,
    /// The process ids of the nodes; null for a node that is not running.
    pub(crate) pids: Vec<Option<u32>>,
    /// The process id of the supervisor; null if the cluster is not running.
    pub(crate) supervisor: Option<u32>,
}

impl Record {
    /// Creates the record of a cluster that is not running yet.
    pub(super) fn new(engine: EngineKind, base_port: u16, ports: &[u16]) -> Self {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        Self {
            format: FORMAT,
            engine,
            base_port,
            endpoints: ports.iter().map(|port| url(*port)).collect(),
            admin: ports.iter().map(|port| url(port + 1)).collect(),
            pids: vec![None; ports.len()],
            supervisor: None,
        }
    }

    /// Reads a directory's record, if it has one.
    ///
    /// # Errors
    /// If `cluster.json` is unreadable, too large, malformed, or has an unsupported format version.
    pub(crate) fn read(dir: &Path) -> Result<Option<Self>, String> {
        let file = dir.join(FILE);
        let text = match fs::metadata(&file) {
            Ok(found) if found.len() > BYTES_MAX => {
                return Err(format!("{} is longer than {BYTES_MAX} bytes", file.display()));
            }
            Ok(_) => fs::read_to_string(&file),
            Err(error) => Err(error),
        };
        let text = match text {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("cannot read {}: {error}", file.display())),
        };
        let misread = |why: String| format!("invalid record {}: {why}", file.display());
        let record: Self =
            serde_json::from_str(&text).map_err(|error| misread(error.to_string()))?;
        if record.format != FORMAT {
            let why = format!(
                "it has format {}, and this version of stator reads only format {FORMAT}",
                record.format
            );
            return Err(misread(why));
        }
        let count = record.endpoints.len();
        if count == 0 || record.admin.len() != count || record.pids.len() != count {
            return Err(misread("its lists have different lengths".to_owned()));
        }
        Ok(Some(record))
    }

    /// Replaces the record of a directory atomically.
    ///
    /// # Errors
    /// If the file cannot be written, synced or renamed.
    pub(super) fn write(&self, dir: &Path) -> io::Result<()> {
        replace(dir, FILE, self)
    }
}

/// Writes `value` as JSON to `dir/name`, replacing any existing file atomically.
///
/// # Errors
/// If the file cannot be written, synced or renamed.
pub(super) fn replace(dir: &Path, name: &str, value: &impl Serialize) -> io::Result<()> {
    let mut file = tempfile::Builder::new().prefix(&format!(".{name}.")).tempfile_in(dir)?;
    serde_json::to_writer_pretty(&mut file, value)?;
    file.write_all(b"\n")?;
    file.as_file().sync_all()?;
    // Make the file world-readable, because `tempfile` creates it readable only by its owner.
    let mode = rustix::fs::Mode::from_raw_mode(0o644);
    rustix::fs::fchmod(file.as_file(), mode)?;
    file.persist(dir.join(name))?;
    fs::File::open(dir)?.sync_all()
}

/// Returns the port of an endpoint that [`Record::new`] wrote.
pub(super) fn port(endpoint: &str) -> Option<u16> {
    endpoint.strip_prefix("http://127.0.0.1:")?.parse().ok()
}
