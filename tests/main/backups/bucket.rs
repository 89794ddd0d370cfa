//! An S3 server in the test's process.

use std::sync::mpsc;

use hyper::header::HeaderName;
use hyper::service::{Service as _, service_fn};
use stator_test_support::process::directory;
use tempfile::TempDir;
use tokio::sync::watch;

const ENCRYPTION: &str = "x-amz-server-side-encryption";

/// A server with the bucket `files`.
pub(super) struct Bucket {
    /// The URL of a store with the prefix `a/b`.
    pub(super) url: String,
    /// The folder that contains the bucket.
    pub(super) root: TempDir,
    /// The paths of the objects that are read.
    pub(super) reads: mpsc::Receiver<String>,
    /// The method, the URL and the headers of each request.
    pub(super) heads: mpsc::Receiver<String>,
    /// Requests wait for as long as their path contains this text.
    pub(super) hold: watch::Sender<Option<&'static str>>,
    /// Has a message for each request that has waited.
    pub(super) held: mpsc::Receiver<()>,
}

impl Bucket {
    pub(super) async fn start() -> Self {
        let root = directory();
        let folder = root.path().to_owned();
        std::fs::create_dir(folder.join("files")).expect("a bucket");
        let mut s3 =
            s3s::service::S3ServiceBuilder::new(s3s_fs::FileSystem::new(&folder).expect("opens"));
        s3.set_auth(s3s::auth::SimpleAuth::from_single("dummy", "dummy"));
        let s3 = s3.build().into_shared();
        let ((read, reads), (waits, held)) = (mpsc::channel(), mpsc::channel());
        let (hold, pattern) = watch::channel(None);
        let (head, heads) = mpsc::channel();
        let service = service_fn(move |request: hyper::Request<_>| {
            let path = request.uri().path().to_owned();
            let headers = request.headers();
            drop(head.send(format!("{} {} {headers:?}", request.method(), request.uri())));
            let encryption = headers.get(ENCRYPTION).cloned();
            if request.method() == "GET" {
                drop(read.send(path.clone()));
            }
            let file = (request.method() == "PUT").then(|| folder.join(&path[1..]));
            let (s3, mut pattern) = (s3.clone(), pattern.clone());
            let may_pass = move |text: &Option<&str>| text.is_none_or(|text| !path.contains(text));
            if !may_pass(&pattern.borrow()) {
                _ = waits.send(());
            }
            async move {
                drop(pattern.wait_for(may_pass).await);
                let answer = s3.call(request).await;
                answer.map(|mut answer| {
                    // The server stores an object, and then fails to store its metadata if the key
                    // has more than 160 bytes.
                    if answer.status() == 500 && file.is_some_and(|file| file.exists()) {
                        answer = hyper::Response::default();
                        answer.headers_mut().insert("etag", 0.into());
                    }
                    answer.headers_mut().extend(
                        encryption
                            .map(|it| (ENCRYPTION.parse::<HeaderName>().expect("a name"), it)),
                    );
                    answer
                })
            }
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let socket = hyper_util::rt::TokioIo::new(socket);
                tokio::spawn(
                    hyper::server::conn::http1::Builder::new()
                        .serve_connection(socket, service.clone()),
                );
            }
        });
        Self {
            url: format!("s3://files/a/b?endpoint=http://{address}"),
            root,
            reads,
            heads,
            hold,
            held,
        }
    }
}
