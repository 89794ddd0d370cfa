//! Parses and formats numbers.
//!
//! The accepted syntax is `[+-] digits [. digits] [e|E [+-] digits]` in ASCII. The digits before or
//! after the point can be missing, but not both. Leading and trailing zeros are not significant, so
//! there can be any number of them. Parsing takes one pass and does not allocate.
//!
//! The formatted text is a plain decimal without an exponent: `1E+2` becomes `100`, and `1e-3`
//! becomes `0.001`. It has at most 170 bytes.

use std::fmt;
use std::str::FromStr;

use super::{DIGITS_MAX, MAGNITUDE_MAX, MAGNITUDE_MIN, Number, OutOfRange};
use crate::error::{Cause, Error, Result};

/// The maximum bytes of invalid input to quote in an error message. Messages are sent in response
/// headers, whose size is limited.
const ECHO_BYTES_MAX: usize = 1024;

impl FromStr for Number {
    type Err = Error;

    /// # Errors
    /// `ValidationException` with DynamoDB's text if the text is not a number, is out of range, or
    /// has more than 38 significant digits.
    fn from_str(text: &str) -> Result<Self> {
        let parsed = ParsedNumber::parse(text.as_bytes()).ok_or_else(|| not_numeric(text))?;
        parsed.number().map_err(OutOfRange::error)
    }
}

fn not_numeric(text: &str) -> Error {
    let mut end = text.len().min(ECHO_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    let echo = &text[..end];
    let error =
        Error::validation(format!("The parameter cannot be converted to a numeric value: {echo}"));
    if text.is_empty() { error.with_cause(Cause::EmptyNumber) } else { error }
}

/// A parsed number before its range is checked. The counts are i64 because a text can be very long.
#[derive(Default)]
struct ParsedNumber {
    negative: bool,
    /// The significant digits as an integer, if there are at most 38.
    coefficient: u128,
    /// The number of digits from the first to the last that is not zero.
    significant: i64,
    /// The number of zeros after the last digit that is not zero. 0 for zero itself.
    trailing_zeros: i64,
    /// The number of digits after the point.
    fraction: i64,
    /// The exponent after `e`.
    exponent: i64,
}

impl ParsedNumber {
    fn parse(text: &[u8]) -> Option<Self> {
        let (negative, text) = sign(text);
        let mut parsed = Self { negative, ..Self::default() };
        let after_whole = parsed.digits(text);
        let after_fraction = match after_whole {
            [b'.', rest @ ..] => {
                let end = parsed.digits(rest);
                parsed.fraction = (rest.len() - end.len()) as i64;
                end
            }
            end => end,
        };
        let has_point = after_fraction.len() != after_whole.len();
        if text.len() - after_fraction.len() == usize::from(has_point) {
            return None;
        }
        match after_fraction {
            [] => {}
            [b'e' | b'E', rest @ ..] => parsed.exponent = exponent(rest)?,
            _ => return None,
        }
        Some(parsed)
    }

    /// Parses the digits at the start of `text` and returns the rest.
    fn digits<'a>(&mut self, text: &'a [u8]) -> &'a [u8] {
        let end = text.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(text.len());
        let (digits, rest) = text.split_at(end);
        for byte in digits {
            self.digit(byte - b'0');
        }
        rest
    }

    fn digit(&mut self, digit: u8) {
        if digit == 0 {
            // Ignore leading zeros. Count other zeros as trailing until a nonzero digit follows and
            // makes them significant.
            self.trailing_zeros += i64::from(self.significant > 0);
            return;
        }
        self.significant += self.trailing_zeros + 1;
        if self.significant <= i64::from(DIGITS_MAX) {
            // The result has at most 38 digits, so neither the power nor the product overflows.
            let power = 10u128.pow(self.trailing_zeros as u32 + 1);
            self.coefficient = self.coefficient * power + u128::from(digit);
        }
        self.trailing_zeros = 0;
    }

    fn number(&self) -> std::result::Result<Number, OutOfRange> {
        let exponent = self.exponent.saturating_sub(self.fraction);
        let exponent = exponent.saturating_add(self.trailing_zeros);
        // Treat zero as having one digit, so that its written exponent is checked too: DynamoDB
        // refuses `0e126`.
        let magnitude = exponent.saturating_add((self.significant - 1).max(0));
        if magnitude > i64::from(MAGNITUDE_MAX) {
            Err(OutOfRange::Overflow)
        } else if magnitude < i64::from(MAGNITUDE_MIN) {
            Err(OutOfRange::Underflow)
        } else if self.significant > i64::from(DIGITS_MAX) {
            Err(OutOfRange::Precision)
        } else if self.significant == 0 {
            Ok(Number::ZERO)
        } else {
            Ok(Number {
                negative: self.negative,
                coefficient: self.coefficient,
                // The checks above keep the exponent between -167 and 125, so it fits in an i16.
                exponent: exponent as i16,
            })
        }
    }
}

/// Parses an optional sign. Returns whether it is a minus, and the rest.
fn sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        text => (false, text),
    }
}

/// Parses the text after `e`, which must fit in an i64, as in DynamoDB.
fn exponent(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

impl fmt::Display for Number {
    /// Formats DynamoDB's canonical form: a plain decimal without an exponent.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = self.coefficient.to_string();
        if self.exponent >= 0 {
            let length = text.len() + usize::from(self.exponent.unsigned_abs());
            text.extend(std::iter::repeat_n('0', length - text.len()));
        } else {
            let fraction = usize::from(self.exponent.unsigned_abs());
            if text.len() <= fraction {
                // Pad with leading zeros, including one before the decimal point, as in `0.001`.
                let zeros = fraction - text.len() + 1;
                text.insert_str(0, &"0".repeat(zeros));
            }
            text.insert(text.len() - fraction, '.');
        }
        f.pad_integral(!self.negative, "", &text)
    }
}
