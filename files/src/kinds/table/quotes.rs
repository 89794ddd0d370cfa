//! Checks the quotes in CSV and similar files. The parser would accept a stray quote, and treat the following rows as a
//! part of the cell.
//!
//! This also removes spaces after separators, as in `a, "b"`, where the parser would not recognize the quote. And it counts lines, because the
//! parser's line numbers are too low after empty lines and with Windows line ends.

use std::collections::VecDeque;
use std::io::{self, Read};

/// A reader that feeds the CSV parser, and fails at the first cell with invalid quotes.
pub(super) struct Quotes<R> {
    from: R,
    separator: u8,
    /// Whether a space follows each separator.
    is_spaced: bool,
    /// Whether invalid quotes are refused.
    is_strict: bool,
    position: Position,
    is_after_separator: bool,
    line: u64,
    /// Whether the last byte was a carriage return. Together with a line feed, it is one line end.
    is_after_return: bool,
    is_between_rows: bool,
    /// The starting line number of each row that the CSV parser has received but not yet returned.
    rows: VecDeque<u64>,
    /// The line where the last quoted cell starts.
    start: u64,
    is_invalid: bool,
}

/// The position of the next byte within its cell.
#[derive(Clone, Copy, PartialEq)]
enum Position {
    /// At the start of a cell.
    Start,
    /// Inside an unquoted cell.
    Plain,
    /// Between quotes.
    Quoted,
    /// Just after a quote in a quoted cell. The quote closes the cell, unless a second quote follows (`""`).
    Closed,
}

impl<R> Quotes<R> {
    pub(super) fn new(from: R, separator: u8, is_spaced: bool) -> Self {
        Self {
            from,
            separator,
            is_spaced,
            is_strict: true,
            position: Position::Start,
            is_after_separator: false,
            line: 1,
            is_after_return: false,
            is_between_rows: true,
            rows: VecDeque::new(),
            start: 1,
            is_invalid: false,
        }
    }

    /// Accepts invalid quotes, for a text whose separator is only a guess.
    pub(super) fn lenient(from: R, separator: u8) -> Self {
        Self { is_strict: false, ..Self::new(from, separator, true) }
    }

    /// Returns the starting line number of the row that the CSV parser has just returned. Call it once for each row.
    pub(super) fn next_row(&mut self) -> u64 {
        self.rows.pop_front().unwrap_or(self.line)
    }

    /// Processes the next byte. Returns false if it is not allowed here.
    fn accept(&mut self, byte: u8) -> bool {
        let is_line_end = matches!(byte, b'\n' | b'\r');
        let is_end = byte == self.separator || is_line_end;
        if self.is_between_rows && !is_line_end {
            self.is_between_rows = false;
            self.rows.push_back(self.line);
        }
        self.position = match (self.position, byte) {
            (Position::Start, b'"') => {
                self.start = self.line;
                Position::Quoted
            }
            (Position::Quoted, b'"') => Position::Closed,
            (Position::Closed, b'"') | (Position::Quoted, _) => Position::Quoted,
            _ if is_end => Position::Start,
            (Position::Closed, _) => return false,
            (Position::Start | Position::Plain, _) => Position::Plain,
        };
        if is_line_end {
            self.is_between_rows = self.position == Position::Start;
            self.line += u64::from(byte == b'\r' || !self.is_after_return);
        }
        self.is_after_return = byte == b'\r';
        self.is_after_separator = byte == self.separator && self.position == Position::Start;
        true
    }
}

impl<R: Read> Read for Quotes<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let refused =
            |line, why| Err(io::Error::other(format!("line {line}: a quote is not closed{why}")));
        let why = ", or a text has a single quote in it. Write quotes within a text twice, as in \"a 15\"\" screen\"";
        if self.is_invalid {
            return refused(self.start, why);
        }
        loop {
            let count = self.from.read(buffer)?;
            if count == 0 {
                let is_open =
                    self.position == Position::Quoted && self.is_strict && !buffer.is_empty();
                return if is_open { refused(self.start, "") } else { Ok(0) };
            }
            let mut kept = 0;
            for at in 0..count {
                let byte = buffer[at];
                if std::mem::take(&mut self.is_after_separator) && self.is_spaced && byte == b' ' {
                    continue;
                }
                if !self.accept(byte) {
                    if self.is_strict {
                        self.is_invalid = true;
                        break;
                    }
                    self.position = Position::Plain;
                }
                buffer[kept] = byte;
                kept += 1;
            }
            match kept {
                0 if self.is_invalid => return refused(self.start, why),
                // The chunk held only a skipped space. Read more, because returning 0 would signal the end of the file.
                0 => {}
                // Return the valid bytes. If an invalid quote follows them, the next call reports it.
                _ => return Ok(kept),
            }
        }
    }
}
