//! Bounds-checked decoding of untrusted bytes. Also frames a partition's metadata records with a
//! leading version and a trailing checksum.

use std::fmt::{self, Display};

use bytes::{Buf, BufMut, Bytes};

use crate::error::{Error, Result};
use crate::key::hex;

/// The bytes that are not read yet.
pub(super) struct Cursor(Bytes);

impl Cursor {
    pub(super) const fn new(bytes: Bytes) -> Self {
        Self(bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn u8(&mut self) -> Option<u8> {
        self.0.try_get_u8().ok()
    }

    pub(super) fn u16(&mut self) -> Option<u16> {
        self.0.try_get_u16().ok()
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.0.try_get_u64().ok()
    }

    /// The next `len` bytes, without copying them.
    pub(super) fn bytes(&mut self, len: usize) -> Option<Bytes> {
        (len <= self.0.len()).then(|| self.0.split_to(len))
    }

    /// Reads a 4-byte length and then that many bytes.
    pub(super) fn long(&mut self) -> Option<Bytes> {
        let len = self.u32()?;
        self.bytes(len.try_into().ok()?)
    }

    /// Reads a 2-byte length and then that many bytes of UTF-8. `None` if the length exceeds `max`.
    pub(super) fn text(&mut self, max: usize) -> Option<String> {
        let len = usize::from(self.u16()?);
        let bytes = self.bytes(len).filter(|_| len <= max)?;
        String::from_utf8(bytes.into()).ok()
    }

    /// Reads a 2-byte count and then that many `u64` values. `None` if the count exceeds `max`.
    pub(super) fn numbers(&mut self, max: usize) -> Option<Vec<u64>> {
        let count = usize::from(self.u16()?);
        if count > max {
            return None;
        }
        (0..count).map(|_| self.u64()).collect()
    }
}

/// Appends a 4-byte length and the bytes, for [`Cursor::long`]. The length must fit in `u32`, or
/// decoding fails.
pub(super) fn put_long(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.put_slice(bytes);
}

/// Appends a text for [`Cursor::text`].
pub(super) fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_u16(count(text.len()));
    out.put_slice(text.as_bytes());
}

/// Appends numbers for [`Cursor::numbers`].
pub(super) fn put_numbers(out: &mut Vec<u8>, numbers: &[u64]) {
    out.put_u16(count(numbers.len()));
    for number in numbers {
        out.put_u64(*number);
    }
}

/// Converts a length to `u16`. A larger length saturates, so that decoding fails.
pub(super) fn count(len: usize) -> u16 {
    u16::try_from(len).unwrap_or(u16::MAX)
}

const CRC_BYTES: usize = 4;

/// Appends the checksum to an encoded record. The checksum covers the engine key, so that a record
/// under a wrong key is detected.
pub(super) fn close(key: &[u8], mut record: Vec<u8>) -> Bytes {
    let crc = checksum(key, &record);
    record.put_u32(crc);
    record.into()
}

/// The kind and engine key of a record, for error messages. They are formatted only if an error
/// occurs.
#[derive(Clone, Copy)]
pub(super) struct KeyedRecord<'a>(pub(super) &'static str, pub(super) &'a [u8]);

impl Display for KeyedRecord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.0, hex(self.1))
    }
}

/// Checks a record from [`close`], and returns what follows its version.
pub(super) fn open(key: &[u8], value: &Bytes, known: u8, place: impl Display) -> Result<Cursor> {
    let corrupt = |what: &str| Error::corruption(place.to_string(), 0, what);
    let version = *value.first().ok_or_else(|| corrupt("it is empty"))?;
    if version > known {
        return Err(Error::Version {
            place: place.to_string(),
            found: version.into(),
            known: known.into(),
        });
    }
    let (record, crc) =
        value.split_last_chunk::<CRC_BYTES>().ok_or_else(|| corrupt("it is cut short"))?;
    if checksum(key, record) != u32::from_be_bytes(*crc) {
        return Err(corrupt("the checksum does not match"));
    }
    if version != known || record.is_empty() {
        return Err(corrupt("the version is invalid"));
    }
    Ok(Cursor::new(value.slice(1..record.len())))
}

/// The format to [`open`] a value with, if all from 1 to `newest` can be read.
pub(super) fn format_of(value: &[u8], newest: u8) -> u8 {
    value.first().map_or(newest, |format| (*format).clamp(1, newest))
}

pub(super) fn checksum(key: &[u8], record: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(key);
    crc.update(record);
    crc.finalize()
}
