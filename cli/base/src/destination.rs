//! Which nodes the commands connect to.

use std::path::Path;

use super::credentials::Credentials;
use super::output::Failure;
use super::record::Record;

/// The default endpoint of a node.
const ENDPOINT_DEFAULT: &str = "http://127.0.0.1:7400";
/// The default directory of `stator cluster`.
pub const CLUSTER_DIR: &str = "stator-data";

/// The nodes to connect to, and how.
pub struct Destination {
    pub endpoints: Vec<String>,
    pub credentials: Credentials,
    /// Where the endpoints come from, for error messages.
    pub source: &'static str,
}

impl Destination {
    /// Prefers the endpoints in `given`, then those of the local cluster, then the default.
    pub fn new(given: &[String], credentials: Credentials) -> Result<Self, Failure> {
        let given = given.iter().map(|endpoint| endpoint.trim().to_owned());
        let endpoints: Vec<String> = given.filter(|endpoint| !endpoint.is_empty()).collect();
        if !endpoints.is_empty() {
            return Ok(Self { endpoints, credentials, source: "--endpoints or STATOR_ENDPOINTS" });
        }
        let dir = Path::new(CLUSTER_DIR);
        Ok(match Record::read(dir).map_err(Failure::refused)? {
            Some(record) => Self {
                source: "./stator-data/cluster.json",
                ..Self::of_cluster(dir, &record, credentials)
            },
            None => Self {
                endpoints: vec![ENDPOINT_DEFAULT.to_owned()],
                credentials,
                source: "the default",
            },
        })
    }

    /// The nodes of the local cluster in `dir`.
    pub fn of_cluster(dir: &Path, record: &Record, credentials: Credentials) -> Self {
        let credentials = credentials.or_of_cluster(dir, record);
        Self { endpoints: record.endpoints.clone(), credentials, source: "cluster.json" }
    }
}

/// Adds `http://` to an address without a scheme.
pub fn with_scheme(address: &str) -> String {
    if address.contains("://") { address.to_owned() } else { format!("http://{address}") }
}
