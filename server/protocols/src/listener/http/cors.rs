//! Requests from web pages, which are accepted if the setting `cors` names the page's origin, or
//! has `*`.
//!
//! Without this check, any web page could write to its visitor's database. Browsers send `Origin`
//! with each request that can write, usually after an `OPTIONS` preflight request.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};

/// The response headers that a web page may read. As in DynamoDB, `x-amz-crc32` is left out: it
/// covers the compressed body, which the page never sees.
const EXPOSED: &str = "x-amzn-requestid, date";
/// How long a browser may cache the answer to `OPTIONS`, in seconds.
const MAX_AGE: &str = "172800";

/// The CORS headers of a request from a web page whose origin is allowed.
pub(super) struct Page {
    /// The page's origin, or `*` if all are allowed.
    origin: HeaderValue,
    /// The headers that the page wants to send, in a request with `OPTIONS`.
    asked: Option<HeaderValue>,
}

impl Page {
    /// Removes the `Origin` header if the origin is in `accepted`. Admission control refuses every
    /// request that still has the header.
    pub(super) fn take(headers: &mut HeaderMap, accepted: &[String]) -> Option<Self> {
        let origin = headers.get(header::ORIGIN)?;
        let origin = if accepted.iter().any(|it| it == "*") {
            HeaderValue::from_static("*")
        } else if accepted.iter().any(|it| it.as_bytes() == origin.as_bytes()) {
            origin.clone()
        } else {
            return None;
        };
        let asked = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS).cloned();
        headers.remove(header::ORIGIN);
        Some(Self { origin, asked })
    }

    /// Tells the browser that the page may read the answer.
    pub(super) fn allow(self, headers: &mut HeaderMap) {
        let mut add =
            |name: HeaderName, value| headers.insert(name, HeaderValue::from_static(value));
        add(header::VARY, "origin");
        add(header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        add(header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, HEAD");
        add(header::ACCESS_CONTROL_MAX_AGE, MAX_AGE);
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, self.origin);
        if let Some(asked) = self.asked {
            headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, asked);
        }
    }
}
