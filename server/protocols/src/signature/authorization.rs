//! Reads the signature of a request from the header `Authorization` or from the parameters of a
//! presigned URL.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

use super::{DATE, Denial, SKEW_MAX, TOKEN};
use crate::request_head::RequestHead;

/// The parameter that only presigned URLs have.
const IN_QUERY: &str = "X-Amz-Algorithm";
/// The longest time for which a URL can be signed, in seconds: a week.
const VALID_MAX: i64 = 7 * 24 * 60 * 60;

/// The signature of a request, with its access key and time.
pub(super) struct Authorization<'a> {
    pub(super) algorithm: Cow<'a, str>,
    pub(super) credential: Cow<'a, str>,
    pub(super) signed_headers: Cow<'a, str>,
    pub(super) signature: Cow<'a, str>,
    pub(super) time: Cow<'a, str>,
    pub(super) token: Option<Cow<'a, str>>,
    /// How long the signature is valid, in seconds.
    pub(super) valid_for: i64,
}

impl<'a> Authorization<'a> {
    /// Reads the signature. `None` if the request has none.
    ///
    /// # Errors
    /// The signature is incomplete.
    pub(super) fn read(head: &RequestHead<'a>) -> Result<Option<Self>, Denial> {
        let header = head.text("authorization").map(str::trim);
        let query = head.query;
        match (header, parameter(query, IN_QUERY).is_some()) {
            (None, false) => Ok(None),
            (Some(_), true) => Err(Denial::invalid(format!(
                "Found both '{IN_QUERY}' as a query-string param and 'Authorization' as HTTP header."
            ))),
            (None, true) => Self::in_query(query).map(Some),
            (Some(header), false) => Self::in_header(head, header).map(Some),
        }
    }

    fn in_header(head: &RequestHead<'a>, header: &'a str) -> Result<Self, Denial> {
        if !header.starts_with("AWS4-") {
            return Err(Denial::missing());
        }
        let (algorithm, rest) = header.split_once(' ').unwrap_or((header, ""));
        let [mut credential, mut signature, mut signed_headers] = [None; 3];
        for part in rest.split(',').flat_map(|part| part.split(' ')).filter(|part| !part.is_empty())
        {
            let (name, value) = part.split_once('=').ok_or_else(|| {
                Denial::incomplete(format!(
                    "'{part}' not a valid key=value pair (missing equal-sign) in Authorization header: '{header}'."
                ))
            })?;
            match name {
                "Credential" => credential = Some(value),
                "Signature" => signature = Some(value),
                "SignedHeaders" => signed_headers = Some(value),
                _ => {}
            }
        }
        let time = head.text(DATE).or_else(|| head.text("date"));
        if let (Some(credential), Some(signature), Some(signed_headers), Some(time)) =
            (credential, signature, signed_headers, time)
        {
            return Ok(Self {
                algorithm: algorithm.into(),
                credential: credential.into(),
                signed_headers: signed_headers.into(),
                signature: signature.into(),
                time: time.into(),
                token: head.text(TOKEN).map(Cow::Borrowed),
                valid_for: SKEW_MAX,
            });
        }
        let mut missing = String::new();
        let parts = [
            ("Credential", credential),
            ("Signature", signature),
            ("SignedHeaders", signed_headers),
        ];
        for (name, _) in parts.iter().filter(|(_, value)| value.is_none()) {
            missing += &format!("Authorization header requires '{name}' parameter. ");
        }
        if time.is_none() {
            missing += "Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header. ";
        }
        Err(Denial::incomplete(format!("{missing}Authorization={header}")))
    }

    fn in_query(query: &'a str) -> Result<Self, Denial> {
        let mut missing = String::new();
        let mut take = |name: &str| {
            let value = parameter(query, name).unwrap_or_default();
            if value.is_empty() {
                missing += &format!("AWS query-string parameters must include '{name}'. ");
            }
            value
        };
        // Read the parameters in the order in which DynamoDB's error lists missing ones.
        let algorithm = take(IN_QUERY);
        let credential = take("X-Amz-Credential");
        let signature = take("X-Amz-Signature");
        let signed_headers = take("X-Amz-SignedHeaders");
        let time = take("X-Amz-Date");
        if !missing.is_empty() {
            missing += "Re-examine the query-string parameters.";
            return Err(Denial::incomplete(missing));
        }
        let valid_for = parameter(query, "X-Amz-Expires").and_then(|text| text.parse().ok());
        Ok(Self {
            algorithm,
            credential,
            signed_headers,
            signature,
            time,
            token: parameter(query, "X-Amz-Security-Token"),
            valid_for: valid_for.unwrap_or(SKEW_MAX).clamp(0, VALID_MAX),
        })
    }
}

/// A parameter of a query, decoded.
fn parameter<'a>(query: &'a str, wanted: &str) -> Option<Cow<'a, str>> {
    let mut pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let value = pairs.find_map(|(name, value)| (name == wanted).then_some(value))?;
    Some(percent_decode_str(value).decode_utf8_lossy())
}
