//! Opens a bucket with S3's API.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use percent_encoding::percent_decode_str;

use crate::config::{ConfigError, NodeConfig, keys_in};

/// The variables by which containers and pods find their role.
const OF_ROLES: [(&str, Key); 5] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", Key::RoleArn),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Key::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
];

/// Opens `s3://BUCKET/PREFIX?endpoint=URL&region=NAME`. It sends no request.
///
/// # Errors
/// The URL is invalid, or there are no credentials.
pub(super) fn open(url: &str, config: &NodeConfig) -> Result<Arc<dyn ObjectStore>, ConfigError> {
    let (place, parameters) = url.split_once('?').unwrap_or((url, ""));
    // The text leaves out what could be a secret.
    let shown = place.rsplit_once('@').map_or(place, |(_, after)| after);
    let invalid = |why: &str| ConfigError::new("backup_store", shown, why);
    let path = place.strip_prefix("s3://").unwrap_or(place);
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    let is_of_bucket = |it: char| it.is_ascii_alphanumeric() || ".-_".contains(it);
    let prefix = object_store::path::Path::parse(prefix).ok();
    let Some(prefix) = prefix.filter(|_| !bucket.is_empty() && bucket.chars().all(is_of_bucket))
    else {
        return Err(invalid("expected s3://BUCKET/PREFIX"));
    };
    // The tasks repeat what fails, and report it meanwhile.
    let retry = RetryConfig {
        max_retries: 2,
        retry_timeout: Duration::from_secs(20),
        ..Default::default()
    };
    let mut builder = AmazonS3Builder::new()
        .with_client_options(ClientOptions::new().with_timeout(Duration::from_secs(30)))
        .with_http_connector(Tolerant(ReqwestConnector::default()))
        .with_bucket_name(bucket)
        .with_retry(retry)
        .with_disable_bulk_delete(true);
    for parameter in parameters.split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let value = percent_decode_str(value).decode_utf8_lossy();
        let is_url = value
            .parse::<hyper::Uri>()
            .is_ok_and(|it| matches!(it.scheme_str(), Some("http" | "https")));
        builder = match name {
            "endpoint" if is_url => {
                builder.with_allow_http(value.starts_with("http:")).with_endpoint(value)
            }
            "endpoint" => return Err(invalid("expected endpoint=https://HOST or http://HOST")),
            "region" if crate::config::is_name(&value) => builder.with_region(value),
            _ => return Err(invalid("expected only the parameters endpoint=URL and region=NAME")),
        };
    }
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let builder = with_credentials(builder, config.backup_credentials.as_deref(), variable)?;
    let bucket = builder.build().map_err(|error| invalid(&error.to_string()))?;
    Ok(Arc::new(PrefixStore::new(bucket, prefix)))
}

/// Accepts a range that has the status 200 instead of 206, as `rclone serve s3` sends it.
#[derive(Debug)]
struct Tolerant<T>(T);

impl HttpConnector for Tolerant<ReqwestConnector> {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        self.0.connect(options).map(|client| HttpClient::new(Tolerant(client)))
    }
}

#[async_trait::async_trait]
impl HttpService for Tolerant<HttpClient> {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut response = self.0.execute(request).await?;
        if response.status() == 200 && response.headers().contains_key("content-range") {
            *response.status_mut() = hyper::StatusCode::PARTIAL_CONTENT;
        }
        Ok(response)
    }
}

/// Without a key, the library would ask the machine's metadata address (R61).
fn with_credentials(
    builder: AmazonS3Builder,
    setting: Option<&Path>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<AmazonS3Builder, ConfigError> {
    let (id, secret, token) = match setting {
        Some(file) if file == Path::new("role") => {
            let set = OF_ROLES.into_iter().filter_map(|(name, key)| Some((key, variable(name)?)));
            return Ok(set.fold(builder, |builder, (key, value)| builder.with_config(key, value)));
        }
        Some(file) => {
            let keys = keys_in("backup_credentials", file)?;
            let several =
                || ConfigError::new("backup_credentials", file.display(), "expected one key");
            let (id, key) = keys.only().ok_or_else(several)?;
            (id.clone(), key.secret.clone(), key.session_token.clone())
        }
        None => match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
            (Some(id), Some(secret)) => (id, secret, variable("AWS_SESSION_TOKEN")),
            _ => {
                return Err(ConfigError::text(
                    "the bucket of backup_store needs credentials: set AWS_ACCESS_KEY_ID and \
                     AWS_SECRET_ACCESS_KEY, or set backup_credentials to a file or to `role`",
                ));
            }
        },
    };
    // The library puts both into headers, and panics at a character that does not fit.
    if !id.chars().chain(token.iter().flat_map(|it| it.chars())).all(|it| it.is_ascii_graphic()) {
        return Err(ConfigError::text("the access key for backup_store has an invalid character"));
    }
    let builder = builder.with_access_key_id(id).with_secret_access_key(secret);
    Ok(token.into_iter().fold(builder, AmazonS3Builder::with_token))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_without_a_key_is_refused_before_any_request() {
        let only_id = |name: &str| (name == "AWS_ACCESS_KEY_ID").then(|| "id".to_owned());
        let refused =
            with_credentials(AmazonS3Builder::new(), None, only_id).expect_err("no secret");
        assert!(refused.to_string().contains("backup_credentials"), "{refused}");
        let all = |_: &str| Some("dummy".to_owned());
        let builder = with_credentials(AmazonS3Builder::new(), None, all).expect("a key");
        assert_eq!(builder.get_config_value(&Key::AccessKeyId).as_deref(), Some("dummy"));
        assert_eq!(builder.get_config_value(&Key::ContainerCredentialsFullUri), None);
    }

    #[test]
    fn an_invalid_url_is_refused_without_its_secrets() {
        for url in
            ["s3://", "s3://id:hush@b", "s3://b/../x", "s3://b?secret=hush", "s3://b?endpoint=hush"]
        {
            let refused = open(url, &NodeConfig::default()).expect_err("invalid").to_string();
            assert!(refused.contains("expected") && !refused.contains("hush"), "{refused}");
        }
    }
}
