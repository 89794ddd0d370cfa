//! Gives a running node new `--access-keys`: when their file changes, and at SIGHUP.
//! Also has it check its files of credentials.

use std::convert::Infallible;
use std::sync::Arc;

use stator_server::Node;
use stator_server::config::{ConfigError, ExtraSettings, NodeConfig, SecretFiles, ServeArgs};
use stator_tls::reload::CHECK_EVERY;
use tokio::signal::unix::Signal;
use tokio::task::{block_in_place, spawn_blocking};

use super::serve::variables;

/// Log filters have this released name.
const LOG_TARGET: &str = "stator::cli::reload";

pub(super) async fn follow(
    node: &Node,
    settings: &ServeArgs,
    extra: &ExtraSettings,
    mut hangups: Signal,
) -> Infallible {
    let watch = |files: &SecretFiles| files.watch_access_keys(variables().collect()).map(Arc::new);
    let mut watched = watch(&extra.files);
    loop {
        tokio::select! {
            Some(()) = hangups.recv() => {
                // The settings may name another file.
                if let Some(files) = read_settings(node, settings.clone(), extra.clone()).await {
                    watched = watch(&files);
                }
            }
            () = tokio::time::sleep(CHECK_EVERY) => {
                node.check_credentials(&extra.triggers).await;
                if let Some(watched) = watched.clone()
                    && let Ok(Some(read)) = spawn_blocking(move || watched.check()).await
                {
                    let config = |access_keys| NodeConfig { access_keys, ..NodeConfig::default() };
                    let read = read.map(Arc::unwrap_or_clone).map(config);
                    // The check has logged a refusal, and the node counts it.
                    drop(node.reload(read.map_err(ConfigError::text)));
                }
            }
        }
    }
}

/// Handles SIGHUP. Returns the files of the settings, if the node has accepted their keys.
async fn read_settings(
    node: &Node,
    settings: ServeArgs,
    extra: ExtraSettings,
) -> Option<SecretFiles> {
    // The node logs what has changed or failed.
    let has_tls = block_in_place(|| node.reload_certificates()).is_some();
    let read = spawn_blocking(move || settings.load_with_extra(extra, variables())).await.ok()?;
    let files = read.as_ref().ok().map(|it| it.1.files.clone());
    let is_only_tls = has_tls && read.as_ref().is_ok_and(|it| it.0.access_keys.is_empty());
    if let Err(error) = node.reload(read.map(|it| it.0)) {
        tracing::error!(target: LOG_TARGET, %error, "SIGHUP: the access keys stay as they were");
        return None;
    }
    let done = if is_only_tls { "checked the certificates" } else { "reloaded the access keys" };
    tracing::info!(target: LOG_TARGET, "SIGHUP: {done}; other settings need a restart");
    files
}
