//! Serves the connections of the admin port, with a limit for their number and their lifetime.

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use stator_machine::net::TcpStream;
use stator_server_data::identity::{Security, Transport};
use tokio::net::TcpListener;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The maximum number of open connections.
pub(super) const CONNECTIONS_MAX: usize = 32;
/// The maximum lifetime of a connection.
pub(super) const LIFE_MAX: Duration = Duration::from_secs(10);
/// At the limit, a connection of this age is closed for a new one. So silent connections cannot
/// keep health checks out.
pub(super) const LIFE_MIN: Duration = Duration::from_millis(500);
/// How long requests in flight may take after shutdown begins.
const GRACE: Duration = Duration::from_secs(1);
/// The pause after the operating system could not accept a connection.
const PAUSE: Duration = Duration::from_millis(50);

/// The other side of a connection. Each request has it as an extension.
#[derive(Clone)]
pub struct Remote(pub IpAddr, pub Transport);

/// Accepts connections until `shutdown` completes.
pub(crate) async fn serve(
    listener: TcpListener,
    router: Router,
    security: Option<Arc<Security>>,
    shutdown: impl Future<Output = ()>,
) {
    let (mut tasks, mut shutdown) = (JoinSet::new(), pin!(shutdown));
    let mut open = VecDeque::<(Instant, AbortHandle)>::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut shutdown => break,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, address)) = accepted else {
            sleep(PAUSE).await;
            continue;
        };
        while tasks.try_join_next().is_some() {}
        open.retain(|(_, task)| !task.is_finished());
        if let Some((begun, oldest)) = open.front().filter(|_| open.len() >= CONNECTIONS_MAX)
            && timeout_at(*begun + LIFE_MIN, tasks.join_next()).await.is_err()
        {
            oldest.abort();
            open.pop_front();
        }
        let served = serve_one(stream.into(), address.ip(), router.clone(), security.clone());
        open.push_back((Instant::now(), tasks.spawn(timeout(LIFE_MAX, served))));
    }
    drop(listener);
    let _ = timeout(GRACE, async { while tasks.join_next().await.is_some() {} }).await;
}

/// Serves one request.
async fn serve_one(
    stream: TcpStream,
    address: IpAddr,
    router: Router,
    security: Option<Arc<Security>>,
) -> io::Result<()> {
    let (socket, transport) = match security {
        Some(security) => security.accept(stream, false).await?,
        None => (stream.into(), Transport::Plain),
    };
    let router = router.layer(Extension(Remote(address.to_canonical(), transport)));
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1().keep_alive(false).half_close(true);
    let served = http.serve_connection(TokioIo::new(socket), TowerToHyperService::new(router));
    served.await.map_err(io::Error::other)
}
