//! Checks, measures and compares the canonical text of numbers, without parsing it.

use std::cmp::Ordering;

use super::{DIGITS_MAX, MAGNITUDE_MAX, MAGNITUDE_MIN};

/// A text without its sign, and the position of its decimal point or its end.
struct Digits<'a> {
    is_negative: bool,
    text: &'a [u8],
    point: usize,
}

impl<'a> Digits<'a> {
    #[inline]
    fn of(signed: &'a [u8]) -> Self {
        let text = signed.strip_prefix(b"-").unwrap_or(signed);
        let point = text.iter().position(|byte| *byte == b'.').unwrap_or(text.len());
        Self { is_negative: text.len() < signed.len(), text, point }
    }

    /// The powers of ten of the first and the last significant digit. `None` for zero.
    #[inline]
    fn powers(&self) -> Option<(i64, i64)> {
        let is_significant = |byte: &u8| *byte > b'0';
        let power = |at: usize| self.point as i64 - at as i64 - i64::from(at < self.point);
        let first = self.text.iter().position(is_significant)?;
        Some((power(first), power(self.text.iter().rposition(is_significant)?)))
    }
}

/// Whether this is the text that a [`Number`](super::Number) formats to.
pub(crate) fn is_canonical(text: &[u8]) -> bool {
    let digits = Digits::of(text);
    let Some((first, last)) = digits.powers() else { return text == b"0" };
    let (whole, fraction) = digits.text.split_at(digits.point);
    matches!(whole, [_] | [b'1'..=b'9', ..])
        && matches!(fraction, [] | [_, .., b'1'..=b'9'])
        && whole.iter().chain(fraction.iter().skip(1)).all(u8::is_ascii_digit)
        && (MAGNITUDE_MIN.into()..=MAGNITUDE_MAX.into()).contains(&first)
        && first - last < DIGITS_MAX.into()
}

/// The [`size`](super::Number::size) of the number with this canonical text.
#[inline]
pub(crate) fn size(text: &[u8]) -> usize {
    let digits = Digits::of(text);
    let Some((first, last)) = digits.powers() else { return 1 };
    let pairs = (first >> 1) - (last >> 1) + 1;
    1 + pairs as usize + usize::from(digits.is_negative)
}

/// Compares the numbers with these canonical texts.
pub(crate) fn compare(a: &[u8], b: &[u8]) -> Ordering {
    let (a, b) = (Digits::of(a), Digits::of(b));
    let absolute = (a.point, a.text).cmp(&(b.point, b.text));
    let by_sign = b.is_negative.cmp(&a.is_negative);
    by_sign.then(if a.is_negative { absolute.reverse() } else { absolute })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::tests::seeded;
    use crate::number::Number;

    /// Texts near canonical ones, and near each limit.
    const TEXT: &str = "[-+.019e]{0,5}|-?[019]{1,3}(\\.[019]{0,3})?|-?1[01]{17,20}\\.[01]{17,20}\
                        |-?10{124,127}|-?0\\.0{128,131}1[01]?";
    const NUMBER: &str = "-?[019]{1,4}e-?[0-4]|-?[0-9]{1,38}e-?[0-8][0-7]";

    proptest! {
        #![proptest_config(seeded(5000))]

        #[test]
        fn a_text_is_canonical_if_its_number_formats_to_it(text in TEXT) {
            let expected = text.parse::<Number>().is_ok_and(|number| number.to_string() == text);
            prop_assert_eq!(is_canonical(text.as_bytes()), expected);
        }

        #[test]
        fn texts_have_the_size_and_order_of_their_numbers(a in NUMBER, b in NUMBER) {
            let [a, b] = [a, b].map(|text| text.parse::<Number>().unwrap());
            let [text_a, text_b] = [a, b].map(|number| number.to_string().into_bytes());
            prop_assert!(is_canonical(&text_a));
            prop_assert_eq!(size(&text_a), a.size());
            prop_assert_eq!(compare(&text_a, &text_b), a.cmp(&b));
        }
    }
}
