//! Chooses the page that a visitor sees after signing in.

use axum::http::Method;
use axum::http::request::Parts;

/// The form for signing in has room for a path of this length.
pub(super) const BYTES_MAX: usize = 4096;

/// The requested page. A form is not submitted again: it leads to its table or its section.
pub(super) fn of_request(head: &Parts) -> &str {
    let path = head.uri.path();
    if head.method != Method::POST {
        return head.uri.path_and_query().map_or(path, |it| it.as_str());
    }
    let parts = if path.starts_with("/tables/") { 2 } else { 1 };
    path.match_indices('/').nth(parts).map_or(path, |(end, _)| &path[..end])
}

/// Returns `path` if it is a page of this console, and else the start page. Browsers take `//host`
/// and `/\host` for another site, and skip tabs and line breaks.
pub(super) fn local(path: &str) -> &str {
    let is_local = matches!(path.as_bytes(), [b'/', b'a'..=b'z', ..])
        && path.len() <= BYTES_MAX
        && path.bytes().all(|byte| byte.is_ascii_graphic());
    if is_local && !path.starts_with("/sign-") { path } else { "/" }
}
