//! Exact decimal numbers of 38 significant digits, as in DynamoDB.
//!
//! A number consists of a sign, an integer coefficient of at most 38 digits, and a power of ten.
//! The *magnitude* is the power of ten of the first digit, from -130 to 125. So absolute values
//! range from 1E-130 to 9.9999999999999999999999999999999999999E+125. Numbers with more digits or
//! another magnitude are refused, never rounded. Sums and differences are exact, or an error.
//!
//! - `text`: parsing, and the canonical text.
//! - `canonical`: works on the canonical text without parsing it.
//! - `bytes`: the encoding in keys, which preserves order.
//!
//! # Invariants
//! - Each value has one representation: the last digit of the coefficient is not zero, and zero is
//!   `+0E0`. So the derived equality and hashing compare values: `1`, `1.0` and `1e0` are equal,
//!   and so are `0` and `-0`.
//! - The coefficient is below 10^38, and the magnitude is in range.
//!
//! # Caveats
//! For zero, DynamoDB checks the magnitude of the written form: `0e126` overflows, `0.0e126` does
//! not, and `0e-131` underflows. This module does the same, with the exponent minus the number of
//! digits after the point as the magnitude.

mod bytes;
pub(crate) mod canonical;
mod text;

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;

use crate::error::{Error, Result};

/// The maximum number of significant digits.
const DIGITS_MAX: u32 = 38;
/// The minimum power of ten of the first digit.
const MAGNITUDE_MIN: i32 = -130;
/// The maximum power of ten of the first digit.
const MAGNITUDE_MAX: i32 = 125;

/// An exact decimal number of up to 38 significant digits.
///
/// ```
/// use stator_model::Number;
///
/// let price: Number = "0019.90".parse()?;
/// assert_eq!(price.to_string(), "19.9");
/// assert_eq!(price.checked_add(&Number::from(1))?, "2.09e1".parse()?);
/// assert!("1e126".parse::<Number>().is_err());
/// # Ok::<(), stator_model::Error>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Number {
    negative: bool,
    coefficient: u128,
    exponent: i16,
}

/// Formats the number as [`Display`](std::fmt::Display) does.
impl std::fmt::Debug for Number {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Why a value cannot be stored as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OutOfRange {
    Overflow,
    Underflow,
    Precision,
}

impl OutOfRange {
    fn error(self) -> Error {
        Error::validation(match self {
            Self::Overflow => {
                "Number overflow. Attempting to store a number with magnitude larger than supported range"
            }
            Self::Underflow => {
                "Number underflow. Attempting to store a number with magnitude smaller than supported range"
            }
            Self::Precision => "Attempting to store more than 38 significant digits in a Number",
        })
    }
}

impl Number {
    /// Zero.
    pub const ZERO: Self = Self { negative: false, coefficient: 0, exponent: 0 };

    /// Creates the canonical form of `coefficient * 10^exponent`, if it is in range.
    fn from_parts(
        negative: bool,
        coefficient: u128,
        exponent: i32,
    ) -> std::result::Result<Self, OutOfRange> {
        if coefficient == 0 {
            return Ok(Self::ZERO);
        }
        let (coefficient, zeros) = strip_zeros(coefficient);
        let exponent = exponent.saturating_add(zeros);
        let digits = digits_of(coefficient);
        let magnitude = exponent.saturating_add(digits as i32 - 1);
        if magnitude > MAGNITUDE_MAX {
            Err(OutOfRange::Overflow)
        } else if magnitude < MAGNITUDE_MIN {
            Err(OutOfRange::Underflow)
        } else if digits > DIGITS_MAX {
            Err(OutOfRange::Precision)
        } else {
            // The checks above keep the exponent between -167 and 125, so it fits in an i16.
            Ok(Self { negative, coefficient, exponent: exponent as i16 })
        }
    }

    /// Converts an integer of 64 bits, which is always in range.
    fn from_integer(negative: bool, absolute: u64) -> Self {
        let (coefficient, exponent) = strip_zeros(u128::from(absolute));
        let exponent = exponent as i16;
        if coefficient == 0 { Self::ZERO } else { Self { negative, coefficient, exponent } }
    }

    /// Adds two numbers.
    ///
    /// # Errors
    /// `ValidationException` if the exact sum is out of range or needs more than 38 significant
    /// digits. In both cases, the text is DynamoDB's text for an overflow.
    pub fn checked_add(&self, other: &Self) -> Result<Self> {
        self.exact_sum(other).map_err(|reason| {
            match reason {
                OutOfRange::Precision => OutOfRange::Overflow,
                reason => reason,
            }
            .error()
        })
    }

    /// Subtracts a number.
    ///
    /// # Errors
    /// The errors of [`Number::checked_add`].
    pub fn checked_sub(&self, other: &Self) -> Result<Self> {
        self.checked_add(&other.negated())
    }

    /// Whether the number is less than zero.
    #[must_use]
    pub const fn is_negative(&self) -> bool {
        self.negative
    }

    /// Whether the number is zero.
    #[must_use]
    pub const fn is_zero(&self) -> bool {
        self.coefficient == 0
    }

    /// Converts the number to an integer. `None` if it has a fraction or does not fit.
    #[must_use]
    pub fn to_i64(&self) -> Option<i64> {
        self.to_i128()?.try_into().ok()
    }

    /// Converts the number to an integer. `None` if it is negative, has a fraction or does not fit.
    #[must_use]
    pub fn to_u64(&self) -> Option<u64> {
        self.to_i128()?.try_into().ok()
    }

    /// Converts the number to an integer. `None` if it has a fraction or does not fit.
    #[must_use]
    pub fn to_i128(&self) -> Option<i128> {
        // With a negative exponent there is a fraction, because the last digit of the coefficient
        // is not zero.
        let exponent = u32::try_from(self.exponent).ok()?;
        let absolute: i128 = scale_up(self.coefficient, exponent)?.try_into().ok()?;
        Some(if self.negative { -absolute } else { absolute })
    }

    /// The significant digits, and the power of ten of the last one.
    #[doc(hidden)]
    #[must_use]
    pub const fn to_parts(&self) -> (i128, i32) {
        let digits = self.coefficient as i128;
        (if self.negative { -digits } else { digits }, self.exponent as i32)
    }

    /// Removes the fraction: `-1.7` becomes `-1`.
    #[must_use]
    pub fn truncated(&self) -> Self {
        let digits = -i32::from(self.exponent);
        if digits <= 0 {
            return *self;
        }
        let unit = 10u128.checked_pow(digits.unsigned_abs());
        let (coefficient, zeros) = strip_zeros(unit.map_or(0, |unit| self.coefficient / unit));
        // `zeros` is at most 37, so it fits in an i16.
        let exponent = zeros as i16;
        if coefficient == 0 { Self::ZERO } else { Self { coefficient, exponent, ..*self } }
    }

    /// Converts the number to the nearest `f64`.
    #[must_use]
    pub fn to_f64(&self) -> f64 {
        let sign = if self.negative { "-" } else { "" };
        // The standard library's parser rounds correctly. Every number is in the range of f64, so
        // parsing cannot fail.
        format!("{sign}{}e{}", self.coefficient, self.exponent).parse().unwrap_or(f64::NAN)
    }

    /// The number's size in bytes, as DynamoDB counts it. Zero has size 1. Other numbers have size
    /// 1, plus 1 for each pair of digits, plus 1 for a minus sign. Pairs are digits of base 100:
    /// `12.3` is `12 30`, and `1.2` is `01 20`.
    #[must_use]
    pub fn size(&self) -> usize {
        if self.is_zero() { 1 } else { 1 + self.pairs() + usize::from(self.negative) }
    }

    /// Counts the number's base-100 digits, excluding leading and trailing zeros. Returns 1 for
    /// zero.
    fn pairs(&self) -> usize {
        let first = self.magnitude().div_euclid(2);
        let last = i32::from(self.exponent).div_euclid(2);
        // `first >= last`, so the count is positive and the cast is safe.
        (first - last + 1) as usize
    }

    /// The power of ten of the first digit. 0 for zero.
    fn magnitude(&self) -> i32 {
        i32::from(self.exponent) + digits_of(self.coefficient) as i32 - 1
    }

    fn negated(&self) -> Self {
        Self { negative: !self.negative && !self.is_zero(), ..*self }
    }

    fn exact_sum(&self, other: &Self) -> std::result::Result<Self, OutOfRange> {
        if self.is_zero() {
            return Ok(*other);
        }
        if other.is_zero() {
            return Ok(*self);
        }
        let (high, low) =
            if self.exponent >= other.exponent { (self, other) } else { (other, self) };
        let apart = high.exponent.abs_diff(low.exponent);
        // Scale `high` to the exponent of `low`. If this overflows 128 bits, the sum needs more
        // than 38 significant digits, because it ends with the nonzero last digit of `low`.
        let high_coefficient =
            scale_up(high.coefficient, u32::from(apart)).ok_or(OutOfRange::Precision)?;
        let (negative, coefficient) = if high.negative == low.negative {
            let sum = high_coefficient.checked_add(low.coefficient).ok_or(OutOfRange::Precision)?;
            (high.negative, sum)
        } else if high_coefficient >= low.coefficient {
            (high.negative, high_coefficient - low.coefficient)
        } else {
            (low.negative, low.coefficient - high_coefficient)
        };
        Self::from_parts(negative, coefficient, i32::from(low.exponent))
    }

    /// Compares the absolute values.
    fn cmp_absolute(&self, other: &Self) -> Ordering {
        if self.is_zero() || other.is_zero() {
            return self.coefficient.cmp(&other.coefficient);
        }
        self.magnitude()
            .cmp(&other.magnitude())
            .then_with(|| self.left_aligned().cmp(&other.left_aligned()))
    }

    /// The coefficient, padded with zeros to 38 digits. It is below 10^38.
    fn left_aligned(&self) -> u128 {
        self.coefficient * 10u128.pow(DIGITS_MAX - digits_of(self.coefficient))
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.negative, other.negative) {
            (false, false) => self.cmp_absolute(other),
            (true, true) => other.cmp_absolute(self),
            (negative, other_negative) => other_negative.cmp(&negative),
        }
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Default for Number {
    fn default() -> Self {
        Self::ZERO
    }
}

impl From<i64> for Number {
    fn from(value: i64) -> Self {
        Self::from_integer(value < 0, value.unsigned_abs())
    }
}

impl From<u64> for Number {
    fn from(value: u64) -> Self {
        Self::from_integer(false, value)
    }
}

impl From<i32> for Number {
    fn from(value: i32) -> Self {
        Self::from(i64::from(value))
    }
}

impl From<u32> for Number {
    fn from(value: u32) -> Self {
        Self::from(u64::from(value))
    }
}

/// Converts to the shortest decimal that parses as the same `f64`: `0.1` becomes 0.1, not its exact
/// value with 55 digits.
impl TryFrom<f64> for Number {
    type Error = Error;

    /// # Errors
    /// `ValidationException` for NaN, infinities and values out of range.
    fn try_from(value: f64) -> Result<Self> {
        // `{:e}` formats the shortest decimal, which has at most 17 digits.
        format!("{value:e}").parse()
    }
}

/// The number of decimal digits of a coefficient. 1 for zero.
fn digits_of(coefficient: u128) -> u32 {
    coefficient.checked_ilog10().unwrap_or(0) + 1
}

/// Returns `coefficient * 10^by`. `None` if it does not fit.
fn scale_up(coefficient: u128, by: u32) -> Option<u128> {
    coefficient.checked_mul(10u128.checked_pow(by)?)
}

/// Removes the trailing zeros of a coefficient and returns their number. Zero is unchanged.
fn strip_zeros(mut coefficient: u128) -> (u128, i32) {
    let mut zeros = 0;
    if coefficient == 0 {
        return (0, 0);
    }
    // Remove 32 zeros if possible, then 16, and so on. There are at most 38 zeros, so one pass is
    // enough.
    for step in [32, 16, 8, 4, 2, 1] {
        let power = 10u128.pow(step);
        if coefficient.is_multiple_of(power) {
            coefficient /= power;
            zeros += step as i32;
        }
    }
    (coefficient, zeros)
}
