//! The encoding of numbers in keys, which preserves order.
//!
//! A number is split into base-100 digits, aligned to the decimal point: `123.4` is `01 23 40`. The
//! first byte contains the sign and `p`, the power of 100 of the first digit, from -65 to 62:
//!
//! | number   | first byte                         | each base-100 digit `d`         |
//! |----------|------------------------------------|---------------------------------|
//! | positive | `0x80 + 65 + p`                    | `2d + 1`, and `2d` for the last |
//! | zero     | `0x80`                             | `0`                             |
//! | negative | as for positive, all bits inverted | as for positive, all bits inverted |
//!
//! The lowest bit says whether another digit follows. So the end of a number is known, and a number
//! sorts before longer ones with the same first digits. The encoding has at most 21 bytes: the
//! first byte and up to 20 digits. Small integers need 2 bytes.
//!
//! Each number has one encoding. Decoding refuses all other bytes: a first or last digit of 00
//! (except for zero), a digit above 99, and more than 38 decimal digits. All values of the first
//! byte are in use, so this encoding cannot be extended. A new one would need a new key type.

use super::{DIGITS_MAX, Number, digits_of};

/// The first byte of zero, and of positive numbers with the lowest power of 100.
const ZERO_BYTE: u8 = 0x80;
/// The lowest power of 100 of the first digit.
const POWER_MIN: i32 = -65;
/// The maximum number of base-100 digits. 38 decimal digits need 20 if they start in the middle of
/// a pair, just as `1.2` needs two: `01 20`.
const PAIRS_MAX: usize = 20;

impl Number {
    /// Appends the order-preserving encoding: at most 21 bytes.
    pub fn encode_key(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let (pairs, count) = self.base_100();
        let power = if self.is_zero() { POWER_MIN } else { self.magnitude().div_euclid(2) };
        // `power - POWER_MIN` is between 0 and 127 for every valid magnitude.
        out.push(ZERO_BYTE + (power - POWER_MIN) as u8);
        out.extend(pairs[..count].iter().rev().map(|pair| 2 * pair + 1));
        if let Some(last) = out.last_mut() {
            *last -= 1;
        }
        if self.negative {
            out[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }

    /// Decodes a number at the start of `input` and advances `input`. If the bytes are not the
    /// encoding of a number, it returns `None` and leaves `input` unchanged.
    #[must_use]
    pub fn decode_key(input: &mut &[u8]) -> Option<Self> {
        let (&first, mut rest) = input.split_first()?;
        let negative = first < ZERO_BYTE;
        let inverted = if negative { 0xff } else { 0 };
        let power = i32::from((first ^ inverted) - ZERO_BYTE) + POWER_MIN;

        let mut coefficient = 0u128;
        for index in 0..PAIRS_MAX {
            let (&byte, after) = rest.split_first()?;
            rest = after;
            let (pair, more) = ((byte ^ inverted) / 2, (byte ^ inverted) % 2 == 1);
            if pair > 99 || (pair == 0 && index == 0 && more) {
                return None;
            }
            if more {
                coefficient = append(coefficient, 100, pair)?;
                continue;
            }
            let number = if pair == 0 {
                let zero = index == 0 && first == ZERO_BYTE;
                zero.then_some(Self::ZERO)?
            } else {
                finish(negative, coefficient, pair, power - index as i32)?
            };
            *input = rest;
            return Some(number);
        }
        None
    }

    /// Returns the base-100 digits, from the last to the first, and their count.
    fn base_100(&self) -> ([u8; PAIRS_MAX], usize) {
        let mut pairs = [0; PAIRS_MAX];
        let mut rest = self.coefficient;
        // With an odd exponent, the last decimal digit is the tens digit of its pair, so multiply
        // it by 10.
        let (mut pair, mut divisor) = if self.exponent % 2 == 0 { (1, 100) } else { (10, 10) };
        let count = self.pairs();
        for slot in &mut pairs[..count] {
            *slot = (rest % divisor) as u8 * pair;
            rest /= divisor;
            (pair, divisor) = (1, 100);
        }
        (pairs, count)
    }
}

/// Builds a decoded number by appending its last base-100 digit, `pair`, to `coefficient`.
/// `power` is that digit's power of 100. Returns `None` for more than 38 decimal digits.
fn finish(negative: bool, coefficient: u128, pair: u8, power: i32) -> Option<Number> {
    let (coefficient, exponent) = if pair.is_multiple_of(10) {
        (append(coefficient, 10, pair / 10)?, 2 * power + 1)
    } else {
        (append(coefficient, 100, pair)?, 2 * power)
    };
    // Only the digit count needs a check: every encodable magnitude is in range, and the
    // coefficient has no trailing zero.
    let fits = digits_of(coefficient) <= DIGITS_MAX;
    fits.then_some(Number { negative, coefficient, exponent: i16::try_from(exponent).ok()? })
}

fn append(coefficient: u128, base: u128, digit: u8) -> Option<u128> {
    coefficient.checked_mul(base)?.checked_add(u128::from(digit))
}
