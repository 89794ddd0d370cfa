//! Text files as people save them: UTF-8 with or without a byte order mark, or UTF-16.
//!
//! Settings and items on the command line are read through this module. Files in other encodings
//! are refused with a message that names the encoding and the fix: guessing a code page would
//! silently change letters.

/// Byte order marks. Those of UTF-32 are recognized only to refuse the file with a clear message.
const MARK_UTF8: &[u8] = b"\xef\xbb\xbf";
const MARK_UTF16_LE: &[u8] = b"\xff\xfe";
const MARK_UTF16_BE: &[u8] = b"\xfe\xff";
const MARKS_UTF32: [&[u8]; 2] = [b"\xff\xfe\0\0", b"\0\0\xfe\xff"];

/// How a text file stores its characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// UTF-8.
    Utf8,
    /// UTF-16, little-endian: what Windows calls "Unicode".
    Utf16Le,
    /// UTF-16, big-endian.
    Utf16Be,
}

impl Encoding {
    /// Detects the encoding, and returns it with the length of the byte order mark. `start` must
    /// hold at least the first four bytes, or the whole file.
    ///
    /// UTF-16 without a mark is recognized by its first character, which is an ASCII one in all
    /// files that are read here.
    ///
    /// # Errors
    /// The file is in UTF-32, which is not supported.
    fn detect(start: &[u8]) -> Result<(Self, usize), String> {
        if MARKS_UTF32.iter().any(|mark| start.starts_with(mark)) {
            return Err("it is in UTF-32; save the file as UTF-8".to_owned());
        }
        let marks = [
            (MARK_UTF8, Self::Utf8),
            (MARK_UTF16_LE, Self::Utf16Le),
            (MARK_UTF16_BE, Self::Utf16Be),
        ];
        if let Some((mark, encoding)) = marks.into_iter().find(|(mark, _)| start.starts_with(mark))
        {
            return Ok((encoding, mark.len()));
        }
        Ok(match start {
            [1..=0x7f, 0, ..] => (Self::Utf16Le, 0),
            [0, 1..=0x7f, ..] => (Self::Utf16Be, 0),
            _ => (Self::Utf8, 0),
        })
    }

    /// Decodes text without its byte order mark.
    ///
    /// # Errors
    /// The bytes are invalid in this encoding. For UTF-8, the message names the line.
    fn decode(self, bytes: Vec<u8>) -> Result<String, String> {
        let pair: fn([u8; 2]) -> u16 = match self {
            Self::Utf8 => {
                return String::from_utf8(bytes).map_err(|error| {
                    let at = error.utf8_error().valid_up_to();
                    let bytes = error.as_bytes();
                    let line = 1 + bytes[..at].iter().filter(|byte| **byte == b'\n').count();
                    format!(
                        "line {line} is not UTF-8 (byte 0x{:02X}); save the file as UTF-8",
                        bytes[at]
                    )
                });
            }
            Self::Utf16Le => u16::from_le_bytes,
            Self::Utf16Be => u16::from_be_bytes,
        };
        let (pairs, rest) = bytes.as_chunks();
        let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(pair)).collect();
        text.ok().filter(|_| rest.is_empty()).ok_or_else(|| {
            "it looks like UTF-16, but is damaged or cut short; save the file as UTF-8".to_owned()
        })
    }
}

/// Decodes the whole content of a text file.
///
/// # Errors
/// The content is not valid UTF-8 or UTF-16. The message says how to fix the file.
pub fn decode(mut bytes: Vec<u8>) -> Result<String, String> {
    let (encoding, mark) = Encoding::detect(&bytes)?;
    bytes.drain(..mark);
    encoding.decode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "{\"a\": \"\u{10a}\u{a00} \u{1F3B5}\"}\r\nlast";

    fn utf16(text: &str, pair: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(pair).collect()
    }

    /// The text in all encodings that are read, with and without a mark.
    fn saved(text: &str) -> [Vec<u8>; 6] {
        let (little, big) = (utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes));
        [
            text.into(),
            [MARK_UTF8, text.as_bytes()].concat(),
            [MARK_UTF16_LE, &little].concat(),
            [MARK_UTF16_BE, &big].concat(),
            little,
            big,
        ]
    }

    #[test]
    fn a_text_is_the_same_in_each_encoding() {
        for bytes in saved(TEXT) {
            assert_eq!(decode(bytes.clone()).as_deref(), Ok(TEXT), "{bytes:?}");
        }
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn invalid_encodings_are_named_in_the_error() {
        for (bytes, part) in [
            (&b"a\nb\xe9c"[..], "line 2 is not UTF-8 (byte 0xE9)"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"\xff\xfea\0b", "UTF-16"),
            (b"\xff\xfe\0\xd8a\0", "UTF-16"),
        ] {
            let why = decode(bytes.to_vec()).expect_err("refused");
            assert!(why.contains(part) && why.contains("save the file as UTF-8"), "{why}");
        }
    }
}
