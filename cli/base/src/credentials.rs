//! The certificates and the access key with which a command connects.

use std::path::{Path, PathBuf};
use std::sync::Once;

use stator_client::{AccessKey, GrpcTransport, GrpcTransportBuilder};
use stator_machine::socket::Dialer;
use stator_tls::files::ADMIN;
use stator_tls::{Certificate, ClientTls};

use super::output::{Failure, note, time};
use super::record::Record;

/// The flags for a secure cluster, and for a database of a server for tests.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Credentials {
    /// Use TLS with ca.crt in this folder; without a key, also use its admin.crt [default: those of
    /// the cluster in ./stator-data]
    #[arg(
        long,
        value_name = "DIR",
        env = "STATOR_CERTS_DIR",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    certs_dir: Option<PathBuf>,

    /// Use the access key in this file, which `stator key create` has written
    #[arg(
        long,
        value_name = "FILE",
        env = "STATOR_KEY_FILE",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    key_file: Option<PathBuf>,

    /// Use the access key of this profile, in --key-file or in ~/.aws/credentials
    #[arg(
        long,
        value_name = "NAME",
        env = "STATOR_PROFILE",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    profile: Option<String>,

    /// Use this database of `stator local --separate-databases`, as in test_us-east-1
    #[arg(
        long,
        value_name = "KEY_REGION",
        env = "STATOR_DATABASE",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    database: Option<String>,
}

impl Credentials {
    /// Uses the certificates of the local cluster in `dir`, unless a flag names others.
    pub fn or_of_cluster(self, dir: &Path, record: &Record) -> Self {
        Self { certs_dir: self.certs_dir.or_else(|| record.certs_dir(dir)), ..self }
    }

    /// Reads the access key, if there is one.
    pub fn key(&self) -> Result<Option<AccessKey>, Failure> {
        let read = match (&self.profile, self.key_file.as_deref()) {
            (Some(name), file) => AccessKey::from_profile(name, file),
            (None, Some(file)) => AccessKey::from_file(file),
            (None, None) => return Ok(None),
        };
        read.map(Some)
            .map_err(|it| Failure::usage(format!("cannot read the key: {}", it.message())))
    }

    /// Starts to build a transport that uses them.
    pub fn transport(&self) -> Result<GrpcTransportBuilder, Failure> {
        static WARNING: Once = Once::new();
        if let (Some(dir), None, None) = (&self.certs_dir, &self.key_file, &self.profile) {
            WARNING.call_once(|| warn_of_expiry(&ADMIN.certificate(dir)));
        }
        let builder =
            self.certs_dir.iter().fold(GrpcTransport::builder(), |it, dir| it.certs_dir(dir));
        let database = self.database.iter().filter(|name| !name.is_empty());
        let builder = database.fold(builder, |it, name| it.database(name));
        Ok(self.key()?.into_iter().fold(builder, GrpcTransportBuilder::access_key))
    }

    pub fn uses_tls(&self, endpoints: &[String]) -> bool {
        self.certs_dir.is_some() || endpoints.iter().any(|it| it.starts_with("https://"))
    }

    /// The dialer for HTTP/1.1 to `endpoints`. `as_admin` presents the administrator's certificate.
    pub fn http_dialer(&self, endpoints: &[String], as_admin: bool) -> Result<Dialer, Failure> {
        if !self.uses_tls(endpoints) {
            return Ok(Dialer::default());
        }
        let tls = ClientTls::new(None, self.certs_dir.as_deref(), as_admin);
        Ok(Dialer::new(tls.map_err(Failure::usage)?.for_http_1()))
    }
}

/// Warns if the certificate in a file ends within two weeks.
pub fn warn_of_expiry(file: &Path) {
    const SOON_MS: u64 = 14 * 86_400_000;
    let (now_ms, chain) = (stator_machine::wall_ms(), Certificate::read(file).unwrap_or_default());
    if let Some(end) =
        chain.iter().map(|it| it.expires_ms).min().filter(|it| *it < now_ms + SOON_MS)
    {
        let (file, verb) = (file.display(), if end <= now_ms { "expired" } else { "expires" });
        note(format_args!("WARNING: {file} {verb} at {}: renew it", time(end)));
    }
}
