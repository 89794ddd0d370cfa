//! The settings for the calls of triggers.

use std::path::PathBuf;

#[cfg(feature = "server")]
use stator_triggers::{AllowedHosts, AwsSettings, Settings, parse_url};

#[cfg(feature = "server")]
use super::ConfigError;

/// The settings that `Node::set_trigger_settings` applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::Args))]
#[non_exhaustive]
pub struct TriggerSettings {
    /// Let triggers call these hosts [default: no host, but loopback in `stator local` and `stator
    /// cluster`]
    ///
    /// An entry is a name, *.DOMAIN, an IP address, NETWORK/BITS or loopback, and may end with
    /// :PORT. The cluster's own ports and link-local addresses are always refused.
    #[cfg_attr(feature = "cli", arg(long, value_name = "HOST,...", value_delimiter = ','))]
    pub trigger_hosts: Option<Vec<String>>,

    /// Let triggers sign their requests with the secrets in this folder, one in each file
    #[cfg_attr(feature = "cli", arg(long, value_name = "DIR"))]
    pub trigger_secrets: Option<PathBuf>,

    /// Sign calls of Lambda and Kinesis with the key in this file, or with the machine's `role`
    /// [default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY]
    #[cfg_attr(feature = "cli", arg(long, value_name = "FILE|role"))]
    pub trigger_credentials: Option<PathBuf>,

    /// Call Lambda's API at this URL instead of at AWS; --trigger-hosts must allow its host
    #[cfg_attr(feature = "cli", arg(long, value_name = "URL"))]
    pub lambda_endpoint: Option<String>,

    /// Call Kinesis' API at this URL instead of at AWS; --trigger-hosts must allow its host
    #[cfg_attr(feature = "cli", arg(long, value_name = "URL"))]
    pub kinesis_endpoint: Option<String>,
}

#[cfg(feature = "server")]
impl TriggerSettings {
    /// Checks and converts all settings but the credentials.
    #[doc(hidden)]
    pub fn resolve(&self) -> Result<Settings, ConfigError> {
        let mut hosts = AllowedHosts::default();
        for entry in self.trigger_hosts.iter().flatten().filter(|it| !it.is_empty()) {
            hosts.add(entry).map_err(|why| ConfigError::new("trigger_hosts", entry, why))?;
        }
        if let Some(dir) = self.trigger_secrets.as_ref().filter(|it| !it.is_dir()) {
            return Err(ConfigError::new("trigger_secrets", dir.display(), "expected a folder"));
        }
        // The error leaves out the URL, which may have a password.
        let endpoint = |name: &str, url: Option<&str>| {
            let parsed = url.map(parse_url).transpose();
            parsed.map_err(|why| ConfigError::text(format!("invalid {name}: {why}")))
        };
        let aws = AwsSettings {
            lambda_endpoint: endpoint("lambda_endpoint", self.lambda_endpoint.as_deref())?,
            kinesis_endpoint: endpoint("kinesis_endpoint", self.kinesis_endpoint.as_deref())?,
            ..AwsSettings::default()
        };
        Ok(Settings { hosts, secrets: self.trigger_secrets.clone(), aws })
    }
}
