//! Reads the standard output of a node.

use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::ChildStdout;
use tokio::sync::watch;

/// Reads from a node's output where it listens, and when it is ready.
pub(super) async fn read_output(
    stdout: ChildStdout,
    at: watch::Sender<Option<SocketAddr>>,
    admin: watch::Sender<String>,
    is_ready: watch::Sender<bool>,
) {
    let mut lines = BufReader::new(stdout).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if let Some((_, address)) = line.split_once(" listens on http://") {
            at.send_replace(address.parse().ok());
        }
        if let Some((_, address)) = line.split_once("admin port: http://") {
            admin.send_replace(address.to_owned());
        }
        if line == "ready" {
            is_ready.send_replace(true);
        }
    }
}
