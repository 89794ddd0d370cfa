//! Parses the endpoints of nodes.

use std::env;
use std::path::Path;

use crate::grpc::GrpcTransport;
use crate::{AccessKey, Client, Error, ModelError, Result};

/// The environment variable that [`Client::from_env`] reads.
const VARIABLE: &str = "STATOR_ENDPOINTS";
const HTTPS: &str = "https://";

impl Client {
    /// Creates a client of the cluster whose nodes have these endpoints. It connects on first use,
    /// and learns the other nodes of the cluster from the first one that answers.
    /// [`GrpcTransport::builder`] has more settings.
    ///
    /// ```
    /// use stator_client::Client;
    ///
    /// let client = Client::connect("10.0.0.1:7400,10.0.0.2:7400")?;
    /// # Ok::<(), stator_client::Error>(())
    /// ```
    ///
    /// # Errors
    /// `ValidationException` if there is no endpoint, or one is invalid.
    pub fn connect(endpoints: impl IntoEndpoints) -> Result<Self> {
        let endpoints = endpoints.into_endpoints();
        Ok(Self::new(GrpcTransport::builder().endpoints(endpoints).build()?))
    }

    /// Creates a client of the cluster whose endpoints are in the environment variable
    /// `STATOR_ENDPOINTS`. For a secure cluster, `STATOR_CERTS_DIR` names the folder with `ca.crt`,
    /// and `STATOR_KEY_FILE` or `STATOR_PROFILE` the [`AccessKey`]. `STATOR_DATABASE` chooses a
    /// database of `stator local`. The command `stator` reads the same variables.
    ///
    /// ```no_run
    /// use stator_client::Client;
    ///
    /// // STATOR_ENDPOINTS=10.0.0.1:7400,10.0.0.2:7400
    /// let client = Client::from_env()?;
    /// # Ok::<(), stator_client::Error>(())
    /// ```
    ///
    /// # Errors
    /// `ValidationException` if the variable is not set or has no valid endpoint, or if a file
    /// cannot be read.
    pub fn from_env() -> Result<Self> {
        Self::from_variable(env::var(VARIABLE))
    }

    fn from_variable(value: Result<String, env::VarError>) -> Result<Self> {
        let refused = |why: &dyn std::fmt::Display| {
            let what = format!(
                "{VARIABLE}: {why}. Set it to HOST:PORT, or several with commas between them"
            );
            Error::from(ModelError::validation(what))
        };
        let endpoints = value.map_err(|error| refused(&error))?;
        let builder = GrpcTransport::builder().endpoint(endpoints);
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        let file = variable("STATOR_KEY_FILE");
        let builder = match (variable("STATOR_PROFILE"), file.as_deref().map(Path::new)) {
            (Some(name), file) => {
                builder.access_key(AccessKey::from_profile(&name.to_string_lossy(), file)?)
            }
            (None, Some(file)) => builder.access_key(AccessKey::from_file(file)?),
            (None, None) => builder,
        };
        let builder =
            variable("STATOR_CERTS_DIR").into_iter().fold(builder, |it, dir| it.certs_dir(dir));
        let database = variable("STATOR_DATABASE");
        let builder = database.iter().fold(builder, |it, name| it.database(name.to_string_lossy()));
        let access = builder.access()?;
        builder.build_with(access).map(Self::new).map_err(|error| refused(&error.message()))
    }
}

/// Node endpoints, given as one string or several. Each string is `http://HOST:PORT`,
/// `https://HOST:PORT`, `HOST:PORT`, or a comma-separated list of these.
///
/// ```
/// use stator_client::Client;
///
/// let one = Client::connect("127.0.0.1:7400")?;
/// let several = Client::connect(["http://10.0.0.1:7400", "http://10.0.0.2:7400"])?;
/// let listed = Client::connect("10.0.0.1:7400, 10.0.0.2:7400")?;
/// # Ok::<(), stator_client::Error>(())
/// ```
pub trait IntoEndpoints {
    /// Returns the endpoints as strings, without parsing them.
    fn into_endpoints(self) -> Vec<String>;
}

impl IntoEndpoints for &str {
    fn into_endpoints(self) -> Vec<String> {
        vec![self.to_owned()]
    }
}

impl IntoEndpoints for String {
    fn into_endpoints(self) -> Vec<String> {
        vec![self]
    }
}

impl IntoEndpoints for &String {
    fn into_endpoints(self) -> Vec<String> {
        vec![self.clone()]
    }
}

impl<T: Into<String>> IntoEndpoints for Vec<T> {
    fn into_endpoints(self) -> Vec<String> {
        self.into_iter().map(Into::into).collect()
    }
}

impl<T: Into<String>, const N: usize> IntoEndpoints for [T; N] {
    fn into_endpoints(self) -> Vec<String> {
        self.into_iter().map(Into::into).collect()
    }
}

impl<T: AsRef<str>> IntoEndpoints for &[T] {
    fn into_endpoints(self) -> Vec<String> {
        self.iter().map(|endpoint| endpoint.as_ref().to_owned()).collect()
    }
}

impl<T: AsRef<str>, const N: usize> IntoEndpoints for &[T; N] {
    fn into_endpoints(self) -> Vec<String> {
        self.as_slice().into_endpoints()
    }
}

impl<T: AsRef<str>> IntoEndpoints for &Vec<T> {
    fn into_endpoints(self) -> Vec<String> {
        self.as_slice().into_endpoints()
    }
}

/// Splits a comma-separated list of endpoints, and normalizes each to `http://HOST:PORT`. Routes
/// use this form also with TLS (S10), so a node has the same name in both places.
pub(crate) fn parse_endpoints(endpoints: &str) -> impl Iterator<Item = String> {
    let is_given = |endpoint: &&str| !endpoint.trim().is_empty();
    endpoints.split(',').filter(is_given).map(with_scheme)
}

/// Whether a comma-separated list has an endpoint that asks for TLS.
pub(crate) fn has_https(endpoints: &str) -> bool {
    endpoints.split(',').any(|endpoint| endpoint.trim().starts_with(HTTPS))
}

fn with_scheme(endpoint: &str) -> String {
    let endpoint = endpoint.trim();
    if let Some(address) = endpoint.strip_prefix(HTTPS) {
        let address = address.strip_suffix('/').unwrap_or(address);
        let has_port = address.contains(':') && !address.ends_with(']');
        return format!("http://{address}{}", if has_port { "" } else { ":443" });
    }
    // Add no scheme to a host without a port, so that validation refuses it. With `http://` it
    // would mean port 80, which nodes do not use.
    let scheme = if endpoint.contains("://") || !endpoint.contains(':') { "" } else { "http://" };
    let rest = endpoint.strip_suffix('/').filter(|rest| !rest.ends_with('/'));
    format!("{scheme}{}", rest.unwrap_or(endpoint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_can_contain_several_endpoints() {
        let parse_endpoints = |text| parse_endpoints(text).collect::<Vec<_>>();
        assert_eq!(parse_endpoints("a:1"), ["http://a:1"]);
        assert_eq!(parse_endpoints(" a:1, http://b:2/ ,,"), ["http://a:1", "http://b:2"]);
        let secure = parse_endpoints("https://a:1/,https://b,https://[::1]");
        assert_eq!(secure, ["http://a:1", "http://b:443", "http://[::1]:443"]);
        assert!(parse_endpoints(" , ").is_empty());
    }

    #[test]
    fn endpoints_can_come_from_the_environment() {
        let from = |value: &str| Client::from_variable(Ok(value.to_owned())).map(|_| ());
        assert_eq!(from("a:1,b:2"), Ok(()));
        for invalid in ["", "a:1,b"] {
            let error = from(invalid).expect_err(invalid);
            assert!(error.message().starts_with("STATOR_ENDPOINTS: "), "{error}");
        }
        let error = Client::from_variable(Err(env::VarError::NotPresent)).map(|_| ());
        assert!(error.expect_err("not set").message().contains("Set it to HOST:PORT"));
    }
}
