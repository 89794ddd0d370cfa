//! The key that signs the requests to a bucket.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use stator_server_data::config::{ConfigError, keys_in};
use stator_server_data::runtime::run_blocking;
use tokio::sync::Mutex;
use tokio::time::Instant;

const REREAD_AFTER: Duration = Duration::from_secs(1);

/// The variables by which containers and pods find their role.
const OF_ROLES: [(&str, Key); 5] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", Key::RoleArn),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Key::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
];

/// Without a key, the library would ask the machine's metadata address (R61).
pub(super) fn with_credentials(
    builder: AmazonS3Builder,
    setting: Option<&Path>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<AmazonS3Builder, ConfigError> {
    match (setting, variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"))) {
        (Some(file), _) if file == Path::new("role") => {
            let set = OF_ROLES.into_iter().filter_map(|(name, key)| Some((key, variable(name)?)));
            Ok(set.fold(builder, |builder, (key, value)| builder.with_config(key, value)))
        }
        (Some(file), _) => {
            let last =
                LastRead { key: key_in(file)?.into(), at: Instant::now(), has_failed: false };
            Ok(builder.with_credentials(Arc::new(KeyFile { path: file.into(), last: last.into() })))
        }
        (None, Some((id, secret))) => {
            let key = checked(id, secret, variable("AWS_SESSION_TOKEN"))?;
            let builder =
                builder.with_access_key_id(key.key_id).with_secret_access_key(key.secret_key);
            Ok(key.token.into_iter().fold(builder, AmazonS3Builder::with_token))
        }
        (None, None) => Err(ConfigError::text(
            "a bucket needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or set \
             backup_credentials to a file or to `role`",
        )),
    }
}

fn key_in(file: &Path) -> Result<AwsCredential, ConfigError> {
    let keys = keys_in("backup_credentials", file)?;
    let several = || ConfigError::new("backup_credentials", file.display(), "expected one key");
    let (id, key) = keys.only().ok_or_else(several)?;
    checked(id.clone(), key.secret.clone(), key.session_token.clone())
}

/// The library puts the id and the token into headers, and panics at a character that does not fit.
fn checked(
    key_id: String,
    secret_key: String,
    token: Option<String>,
) -> Result<AwsCredential, ConfigError> {
    if !token.iter().chain([&key_id]).flat_map(|it| it.chars()).all(|it| it.is_ascii_graphic()) {
        return Err(ConfigError::text("the access key for the bucket has an invalid character"));
    }
    Ok(AwsCredential { key_id, secret_key, token })
}

/// Follows the key in a file. While the file is invalid, the last valid key stays.
#[derive(Debug)]
struct KeyFile {
    path: PathBuf,
    last: Mutex<LastRead>,
}

#[derive(Debug)]
struct LastRead {
    key: Arc<AwsCredential>,
    at: Instant,
    has_failed: bool,
}

#[async_trait::async_trait]
impl CredentialProvider for KeyFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let (mut last, path) = (self.last.lock().await, self.path.clone());
        if last.at.elapsed() >= REREAD_AFTER
            && let Ok(read) = run_blocking(move || key_in(&path)).await
        {
            last.at = Instant::now();
            let had_failed = std::mem::replace(&mut last.has_failed, read.is_err());
            match read {
                Ok(key) if key != *last.key => {
                    tracing::info!(file = %self.path.display(), "reloaded the key of a bucket");
                    last.key = key.into();
                }
                Err(error) if !had_failed => tracing::warn!(%error, "the bucket keeps its old key"),
                _ => {}
            }
        }
        Ok(last.key.clone())
    }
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
}
