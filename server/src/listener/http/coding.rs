//! Compression of bodies with gzip, in both directions.

use std::io::{self, Read as _, Write as _};

use axum::http::{HeaderMap, header};
use bytes::Bytes;
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use stator_model::Error;
use stator_model::limits::BATCH_BYTES_MAX;
use tokio::sync::Semaphore;

use crate::dynamodb::Refusal;
use crate::runtime::run_blocking;

/// The minimum size of an answer to compress. For smaller ones, compression takes more time than it saves.
const COMPRESSED_MIN: usize = 4 << 10;
/// An answer of more bytes than this is compressed on a blocking thread, so that it does not delay other requests.
const QUICK_MAX: usize = 64 << 10;

/// The maximum number of bodies that are decompressed at the same time.
static DECOMPRESSING: Semaphore = Semaphore::const_new(4);

/// Decompresses a request, if it is compressed, to at most 16 MB.
///
/// # Errors
/// The body is too long or invalid, or uses an encoding other than gzip.
pub(super) async fn decompress(headers: &HeaderMap, body: Bytes) -> Result<Bytes, Refusal> {
    let mut is_compressed = false;
    for value in headers.get_all(header::CONTENT_ENCODING) {
        for coding in value.to_str().unwrap_or("?").split(',') {
            match coding.trim().to_ascii_lowercase().as_str() {
                "gzip" | "x-gzip" if !is_compressed => is_compressed = true,
                // `signature::open` has already decoded `aws-chunked`.
                "" | "identity" | "aws-chunked" => {}
                _ => {
                    return Err(Refusal::Serialization(
                        "The body can only be encoded with gzip".into(),
                    ));
                }
            }
        }
    }
    if !is_compressed {
        return Ok(body);
    }
    // Even a small body can expand to 16 MB, so always take a permit and use a blocking thread.
    let _permit = DECOMPRESSING.acquire().await;
    let decompressed = run_blocking(move || gunzip(&body)).await;
    decompressed.unwrap_or_else(|_| Err(Error::internal("The body was not decompressed").into()))
}

fn gunzip(body: &[u8]) -> Result<Bytes, Refusal> {
    let mut decompressed = Vec::new();
    let limit = u64::try_from(BATCH_BYTES_MAX).unwrap_or(u64::MAX).saturating_add(1);
    match MultiGzDecoder::new(body).take(limit).read_to_end(&mut decompressed) {
        Ok(_) if decompressed.len() > BATCH_BYTES_MAX => Err(Refusal::TooLarge),
        Ok(_) => Ok(decompressed.into()),
        Err(_) => Err(Refusal::Serialization("The body is not valid gzip".into())),
    }
}

/// Compresses an answer, if it is long enough.
pub(super) async fn compress(body: &Bytes) -> Option<Bytes> {
    match body.len() {
        length if length < COMPRESSED_MIN => None,
        length if length <= QUICK_MAX => gzip(body).ok(),
        _ => {
            let body = body.clone();
            run_blocking(move || gzip(&body).ok()).await.ok().flatten()
        }
    }
}

fn gzip(body: &[u8]) -> io::Result<Bytes> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 4), Compression::fast());
    encoder.write_all(body)?;
    encoder.finish().map(Bytes::from)
}

/// Whether `Accept-Encoding` names gzip, and not as `gzip;q=0`.
pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::ACCEPT_ENCODING).iter();
    let mut codings =
        values.filter_map(|value| value.to_str().ok()).flat_map(|value| value.split(','));
    codings.any(|coding| {
        let (name, quality) = coding.split_once(';').unwrap_or((coding, ""));
        let quality = quality.trim().strip_prefix("q=").unwrap_or("1");
        name.trim().eq_ignore_ascii_case("gzip")
            && quality.parse::<f32>().is_ok_and(|quality| quality > 0.0)
    })
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    fn headers(name: HeaderName, value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
    }

    #[tokio::test]
    async fn requests_are_decompressed_up_to_a_limit() {
        let gzipped = headers(header::CONTENT_ENCODING, "aws-chunked, gzip");
        let open = async |body: &[u8]| decompress(&gzipped, Bytes::copy_from_slice(body)).await;
        let packed = |body: &[u8]| gzip(body).expect("compressed");
        assert_eq!(open(&packed(b"{}")).await.expect("valid"), "{}");
        let longest = vec![b' '; BATCH_BYTES_MAX];
        assert_eq!(open(&packed(&longest)).await.expect("valid").len(), BATCH_BYTES_MAX);
        let bomb = packed(&vec![b' '; 2 * BATCH_BYTES_MAX]);
        assert!(bomb.len() < BATCH_BYTES_MAX / 100);
        assert!(matches!(open(&bomb).await, Err(Refusal::TooLarge)));
        for wrong in [&b"{}"[..], b"", &packed(b"{}")[..12]] {
            assert!(matches!(open(wrong).await, Err(Refusal::Serialization(_))), "{wrong:?}");
        }
        for coding in ["br", "gzip, gzip"] {
            let headers = headers(header::CONTENT_ENCODING, coding);
            let refusal = decompress(&headers, Bytes::new()).await;
            assert!(matches!(refusal, Err(Refusal::Serialization(_))), "{coding}");
        }
    }

    #[tokio::test]
    async fn long_answers_are_compressed() {
        let long = Bytes::from("a".repeat(2 * QUICK_MAX));
        for length in [COMPRESSED_MIN, long.len()] {
            let answer = long.slice(..length);
            let compressed = compress(&answer).await.expect("long");
            assert!(compressed.len() < length / 10);
            let gzipped = headers(header::CONTENT_ENCODING, "gzip");
            assert_eq!(decompress(&gzipped, compressed).await.expect("valid"), answer);
        }
        assert_eq!(compress(&long.slice(..COMPRESSED_MIN - 1)).await, None);
    }

    #[test]
    fn clients_say_whether_they_accept_gzip() {
        let accepts = |value| accepts_gzip(&headers(header::ACCEPT_ENCODING, value));
        for value in ["gzip", "br, GZIP;q=0.5", "deflate,gzip ; q=1"] {
            assert!(accepts(value), "{value}");
        }
        for value in ["identity", "gzip;q=0", "", "br"] {
            assert!(!accepts(value), "{value}");
        }
    }
}
