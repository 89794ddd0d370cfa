//! The HTTP client of a bucket. It keeps facts of the answers that `object_store` drops.

use std::error::Error;
use std::fmt;

use hyper::{HeaderMap, StatusCode};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

use crate::backups::store::causes;

#[derive(Debug)]
pub(super) struct Connector;

#[derive(Debug)]
struct Client(HttpClient);

/// The extension of an answer that says how the bucket has encrypted the object: `AES256` or `KMS`.
#[derive(Clone, Copy, Debug)]
pub struct Encryption(pub &'static str);

/// The status and the body of a refused listing.
#[derive(Debug)]
struct RefusedListing(StatusCode, String);

impl fmt::Display for RefusedListing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            StatusCode::NOT_FOUND => f.write_str("the bucket does not exist"),
            status => write!(f, "{status}: {:.500}", self.1),
        }
    }
}

impl Error for RefusedListing {}

/// Returns 403 or 404 if that is why a call has failed.
pub(crate) fn refusal_status(error: &object_store::Error) -> Option<StatusCode> {
    match error {
        object_store::Error::NotFound { .. } => Some(StatusCode::NOT_FOUND),
        object_store::Error::PermissionDenied { .. } => Some(StatusCode::FORBIDDEN),
        _ => causes(error).find_map(|it| it.downcast_ref::<RefusedListing>()).map(|it| it.0),
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The library signs its default headers for objects. A listing would get them unsigned,
        // which S3 refuses.
        let options = options.clone().with_default_headers(HeaderMap::new());
        ReqwestConnector::default().connect(&options).map(|it| HttpClient::new(Client(it)))
    }
}

#[async_trait::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_listing = request.uri().query().is_some_and(|query| query.contains("list-type="));
        let mut response = self.0.execute(request).await?;
        let status = response.status();
        if is_listing && matches!(status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
            let body = String::from_utf8_lossy(&response.into_body().bytes().await?).into_owned();
            return Err(HttpError::new(HttpErrorKind::Unknown, RefusedListing(status, body)));
        }
        // `rclone serve s3` sends a range with this status.
        if status == StatusCode::OK && response.headers().contains_key("content-range") {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        let encryption = match response.headers().get("x-amz-server-side-encryption") {
            Some(name) if name == "AES256" => "AES256",
            Some(name) if name.as_bytes().starts_with(b"aws:kms") => "KMS",
            _ => return Ok(response),
        };
        response.extensions_mut().insert(Encryption(encryption));
        Ok(response)
    }
}
