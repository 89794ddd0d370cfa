//! The head of an HTTP request, borrowed from the bytes of a connection or from hyper's types.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use httparse::Header;

/// The request line and the headers.
pub struct RequestHead<'a> {
    pub method: &'a str,
    pub path: &'a str,
    pub(crate) query: &'a str,
    /// The host in the request's URI. HTTP/2 sends it in place of the header `Host`.
    pub(crate) authority: Option<&'a str>,
    /// The headers are either in this list or in `map`.
    list: &'a [Header<'a>],
    map: Option<&'a HeaderMap>,
}

impl<'a> RequestHead<'a> {
    /// The head of `POST /`.
    #[inline]
    pub const fn post(headers: &'a [Header<'a>]) -> Self {
        Self { method: "POST", path: "/", query: "", authority: None, list: headers, map: None }
    }

    pub fn of(parts: &'a Parts) -> Self {
        Self {
            method: parts.method.as_str(),
            path: parts.uri.path(),
            query: parts.uri.query().unwrap_or_default(),
            authority: parts.uri.authority().map(|authority| authority.as_str()),
            list: &[],
            map: Some(&parts.headers),
        }
    }

    /// All values of a header, in their order.
    pub fn values(&self, name: &str) -> impl Iterator<Item = &'a [u8]> {
        let listed = self.list.iter().filter(move |header| header.name.eq_ignore_ascii_case(name));
        let mapped = self.map.into_iter().flat_map(move |map| map.get_all(name));
        listed.map(|header| header.value).chain(mapped.map(HeaderValue::as_bytes))
    }

    /// The first value of a header.
    pub fn first(&self, name: &str) -> Option<&'a [u8]> {
        match self.map {
            Some(map) => map.get(name).map(HeaderValue::as_bytes),
            None => Some(self.list.iter().find(|it| it.name.eq_ignore_ascii_case(name))?.value),
        }
    }

    /// The first value of a header, if it is ASCII.
    #[inline]
    pub fn text(&self, name: &str) -> Option<&'a str> {
        ascii(self.first(name)?)
    }

    /// The elements of a header whose value is a list. A value that is not ASCII counts as `?`.
    pub fn elements(&self, name: &str) -> impl Iterator<Item = &'a str> {
        self.values(name).flat_map(|value| ascii(value).unwrap_or("?").split(',')).map(str::trim)
    }

    /// The address that the client has used.
    #[inline]
    pub fn host(&self) -> &'a str {
        self.text("host").or(self.authority).unwrap_or("localhost")
    }
}

fn ascii(value: &[u8]) -> Option<&str> {
    str::from_utf8(value).ok().filter(|text| text.is_ascii())
}
