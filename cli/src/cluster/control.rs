//! The socket on which the supervisor receives the requests of `stator cluster add-node` and
//! `remove-node`.
//!
//! A connection carries one request and one answer, each a line of JSON.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::local;
use crate::output::Failure;

/// The name of the socket in the cluster's directory.
const SOCKET: &str = "control";
const LINE_BYTES_MAX: u64 = 64 << 10;
/// How long a command may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// A request to the supervisor.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Request {
    /// Starts a new node. It is answered when the node is ready, or has ended.
    Add,
    /// Like `Add`, in this zone.
    AddToZone(String),
    /// Stops the node with this number, and deletes it from `cluster.json`.
    Forget(usize),
}

/// The number of the node that a request has added or forgotten, or the reason why it failed.
pub(super) type Answer = Result<usize, String>;

/// The connection of a command that waits for its answer.
pub(super) struct Caller(UnixStream);

impl Caller {
    /// Sends the answer. Errors are ignored, because the command may have been stopped.
    pub(super) async fn answer(mut self, answer: Answer) {
        let _ = write_line(&mut self.0, &answer).await;
    }
}

/// The supervisor's socket. Dropping it deletes the socket.
pub(super) struct Control {
    path: PathBuf,
    requests: mpsc::Receiver<(Request, Caller)>,
    task: JoinHandle<()>,
}

impl Control {
    /// Listens in the directory of a cluster, whose lock the caller holds. Without a socket, for
    /// example because the path is too long for one, the cluster still runs, and [`send`] reports
    /// the cause.
    pub(super) fn listen(dir: &Path) -> Self {
        let path = dir.join(SOCKET);
        // A supervisor that was killed leaves its socket behind.
        let _ = std::fs::remove_file(&path);
        let (sender, requests) = mpsc::channel(1);
        let listener = UnixListener::bind(&path);
        let task = tokio::spawn(async move {
            let Ok(listener) = listener else { return };
            loop {
                let Ok((mut stream, _)) = listener.accept().await else {
                    tokio::time::sleep(REQUEST_TIMEOUT).await;
                    continue;
                };
                let request = tokio::time::timeout(REQUEST_TIMEOUT, read_line(&mut stream)).await;
                if let Ok(Ok(request)) = request {
                    let _ = sender.send((request, Caller(stream))).await;
                }
            }
        });
        Self { path, requests, task }
    }

    /// Waits for the next request. `None` if there is no socket.
    pub(super) async fn next(&mut self) -> Option<(Request, Caller)> {
        self.requests.recv().await
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        self.task.abort();
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Connects to the supervisor of the cluster in `dir`.
pub(super) async fn connect(dir: &Path) -> Result<UnixStream, Failure> {
    let path = dir.join(SOCKET);
    UnixStream::connect(&path).await.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => Failure::unavailable(format!(
            "no cluster runs in {}: start it with `{}`, or give its --dir",
            dir.display(),
            local::command(dir)
        )),
        io::ErrorKind::InvalidInput => Failure::refused(format!(
            "the path {} is too long for a socket: run the cluster and this command with a shorter or relative --dir",
            path.display()
        )),
        _ => Failure::refused(format!("cannot connect to {}: {error}", path.display())),
    })
}

/// Sends a request to the supervisor of the cluster in `dir`, and waits for the answer.
pub(super) async fn send(dir: &Path, request: Request) -> Result<usize, Failure> {
    let mut stream = connect(dir).await?;
    let exchange = async {
        write_line(&mut stream, &request).await?;
        read_line::<Answer>(&mut stream).await
    };
    let answer = exchange.await.map_err(|error| {
        Failure::unavailable(format!("the cluster stopped before it answered: {error}"))
    });
    answer?.map_err(Failure::refused)
}

async fn write_line(stream: &mut UnixStream, value: &impl Serialize) -> io::Result<()> {
    stream.write_all((serde_json::to_string(value)? + "\n").as_bytes()).await
}

async fn read_line<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut line = String::new();
    BufReader::new(stream.take(LINE_BYTES_MAX)).read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}
