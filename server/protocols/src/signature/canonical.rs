//! The canonical request: the text of a request that is the same for client and server, whatever
//! proxies do to the order and the spacing of its parts.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use crate::request_head::RequestHead;

/// The characters to percent-encode: all except letters, digits and `-_.~`.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The canonical requests of SDKs fit into this.
const USUAL_BYTES: usize = 512;

/// How a client has signed the header `Host`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Host {
    AsSent,
    WithoutPort,
}

/// Builds the canonical request. Returns `None` unless the signed header names are strictly
/// ascending, which keeps repeated names from inflating the result.
pub(super) fn request(
    head: &RequestHead<'_>,
    signed_headers: &str,
    hash: &str,
    host: Host,
) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(USUAL_BYTES);
    for line in [head.method, head.path, &query(head.query)] {
        text.extend_from_slice(line.as_bytes());
        text.push(b'\n');
    }
    let mut previous = None;
    for name in signed_headers.split(';') {
        if previous.replace(name).is_some_and(|previous| previous >= name) {
            return None;
        }
        text.extend_from_slice(name.as_bytes());
        text.push(b':');
        let is_cut = host == Host::WithoutPort && name == "host";
        let mut is_first = true;
        let mut push = |value: &[u8]| {
            if !std::mem::take(&mut is_first) {
                text.push(b',');
            }
            push_trimmed(&mut text, if is_cut { without_port(value) } else { value });
        };
        match head.authority {
            // HTTP/2 sends the host in `:authority` instead of a `Host` header.
            Some(host) if name == "host" && head.first(name).is_none() => push(host.as_bytes()),
            _ => head.values(name).for_each(push),
        }
        text.push(b'\n');
    }
    for line in [signed_headers, hash] {
        text.push(b'\n');
        text.extend_from_slice(line.as_bytes());
    }
    Some(text)
}

/// Removes the port from `name:port` or `[address]:port`.
fn without_port(host: &[u8]) -> &[u8] {
    let digits = host.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    host[..host.len() - digits].strip_suffix(b":").unwrap_or(host)
}

/// Adds the value of a header. Several spaces become one, and those at both ends are removed.
fn push_trimmed(text: &mut Vec<u8>, value: &[u8]) {
    let words = value.split(|byte| matches!(byte, b' ' | b'\t')).filter(|word| !word.is_empty());
    for (at, word) in words.enumerate() {
        if at > 0 {
            text.push(b' ');
        }
        text.extend_from_slice(word);
    }
}

/// Returns the canonical query string: the parameters sorted and uniformly percent-encoded, without
/// `X-Amz-Signature` itself.
fn query(query: &str) -> String {
    if query.is_empty() {
        return String::new();
    }
    let encode = |text: &str| {
        let bytes: Vec<u8> = percent_decode_str(text).collect();
        percent_encode(&bytes, ENCODED).to_string()
    };
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let pairs = pairs.filter(|(name, _)| *name != "X-Amz-Signature");
    let mut pairs: Vec<_> = pairs.map(|(name, value)| (encode(name), encode(value))).collect();
    pairs.sort_unstable();
    let pairs: Vec<_> = pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
    pairs.join("&")
}
