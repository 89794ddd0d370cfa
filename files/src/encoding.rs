//! Converts text to UTF-8.
//!
//! UTF-8 and UTF-16 are recognized, with or without a byte order mark. The user must name any other
//! code page, because a wrong guess would silently change letters. The code page applies only to
//! files whose first non-ASCII character is not UTF-8, so one command can load files of both kinds.

use std::io::{self, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::Options;
use crate::compression::Bytes;
use crate::kinds::unsupported;

/// How many bytes are decoded at once.
const CHUNK: usize = 16 << 10;

/// The byte order marks of UTF-32, which is not supported.
const UTF_32: [&[u8]; 2] = [b"\xff\xfe\0\0", b"\0\0\xfe\xff"];

/// Reads a text as UTF-8, without its byte order mark.
pub(crate) struct Utf8 {
    from: Bytes,
    encoding: &'static Encoding,
    decoder: Decoder,
    /// The encoding to use if the text is not UTF-8.
    code_page: Option<&'static Encoding>,
    /// Whether the user has a way to name a code page.
    offers_code_page: bool,
    /// Whether the code page may still apply, because the text so far is ASCII.
    is_ascii: bool,
    /// Bytes that are not decoded yet.
    input: Vec<u8>,
    is_end: bool,
    /// Decoded text. The caller has not yet read the part from offset `at` on.
    output: Vec<u8>,
    at: usize,
    /// The line number at the end of the decoded text.
    line: usize,
}

impl Utf8 {
    /// Detects the encoding. `code_page` applies to text that is not Unicode.
    ///
    /// # Errors
    /// The file cannot be read, is in UTF-32, or has a known binary format such as ZIP.
    pub(crate) fn new(
        mut from: Bytes,
        code_page: Option<&'static Encoding>,
        options: &Options,
    ) -> io::Result<Self> {
        let mut start = Vec::new();
        from.by_ref().take(unsupported::START_BYTES).read_to_end(&mut start)?;
        if UTF_32.iter().any(|mark| start.starts_with(mark)) {
            return Err(io::Error::other("it is in UTF-32. Save the file as UTF-8"));
        }
        if let Some(why) = unsupported::binary(&start, options) {
            return Err(io::Error::other(why));
        }
        let (encoding, mark) = Encoding::for_bom(&start).unwrap_or_else(|| {
            // Without a byte order mark, UTF-16 is recognized by its first character, which is
            // nearly always ASCII.
            let encoding = match start[..] {
                [1..=0x7f, 0, ..] => UTF_16LE,
                [0, 1..=0x7f, ..] => UTF_16BE,
                // Apply a code page such as ISO-2022-JP from the start: it uses only ASCII bytes,
                // so it cannot be detected later.
                _ => code_page.filter(|page| !page.is_ascii_compatible()).unwrap_or(UTF_8),
            };
            (encoding, 0)
        });
        if options.import.is_some() && encoding != UTF_8 {
            return Err(io::Error::other("it is in UTF-16. Save the file as UTF-8"));
        }
        let start = start.split_off(mark);
        Ok(Self {
            from: Box::new(Cursor::new(start).chain(from)),
            encoding,
            decoder: encoding.new_decoder_without_bom_handling(),
            code_page: code_page.filter(|_| encoding == UTF_8 && mark == 0),
            offers_code_page: options.import.is_none(),
            is_ascii: true,
            input: Vec::new(),
            is_end: false,
            output: Vec::new(),
            at: 0,
            line: 1,
        })
    }

    /// Reads up to `CHUNK` more bytes from the file into `input`, and returns their number.
    fn fill(&mut self) -> io::Result<usize> {
        let length = self.input.len();
        self.input.resize(length + CHUNK, 0);
        let count = self.from.read(&mut self.input[length..]);
        self.input.truncate(length + *count.as_ref().unwrap_or(&0));
        count
    }

    /// Switches the decoder to the user's code page if the first non-ASCII character is not valid
    /// UTF-8.
    fn select(&mut self) -> io::Result<()> {
        let Some(page) = self.code_page.filter(|_| self.is_ascii) else { return Ok(()) };
        let Some(at) = self.input.iter().position(|byte| !byte.is_ascii()) else { return Ok(()) };
        // Read on until the first non-ASCII character is complete. In UTF-8, it has at most four
        // bytes.
        while self.input.len() < at + 4 && self.fill()? > 0 {}
        self.is_ascii = false;
        if self.input[at..].utf8_chunks().next().is_some_and(|chunk| chunk.valid().is_empty()) {
            self.encoding = page;
            self.decoder = page.new_decoder_without_bom_handling();
        }
        Ok(())
    }

    /// Decodes the next chunk.
    fn decode(&mut self) -> io::Result<()> {
        if self.input.is_empty() {
            self.is_end = self.fill()? == 0;
        }
        self.select()?;
        self.output.resize(CHUNK, 0);
        let (result, read, written) = self.decoder.decode_to_utf8_without_replacement(
            &self.input,
            &mut self.output,
            self.is_end,
        );
        self.output.truncate(written);
        self.at = 0;
        self.line += self.output.iter().filter(|byte| **byte == b'\n').count();
        if let DecoderResult::Malformed(length, after) = result {
            let at = read.saturating_sub(usize::from(length) + usize::from(after));
            return Err(self.malformed(self.input.get(at).copied()));
        }
        self.input.drain(..read);
        Ok(())
    }

    fn malformed(&self, byte: Option<u8>) -> io::Error {
        let (line, name) = (self.line, self.encoding.name());
        io::Error::other(match byte {
            Some(byte) if self.encoding == UTF_8 && self.code_page.is_some() => format!(
                "line {line} is not UTF-8 (byte 0x{byte:02X}), but the text before it is. Save the whole file as UTF-8"
            ),
            Some(byte) if self.encoding == UTF_8 && self.offers_code_page => format!(
                "line {line} is not UTF-8 (byte 0x{byte:02X}). Save the file as UTF-8, or name its code page, as in --encoding windows-1252"
            ),
            _ => format!("line {line} is not valid {name}. Save the file as UTF-8"),
        })
    }
}

impl Read for Utf8 {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.at == self.output.len() && !self.is_end {
            self.decode()?;
        }
        let count = (&self.output[self.at..]).read(buffer)?;
        self.at += count;
        Ok(count)
    }
}
