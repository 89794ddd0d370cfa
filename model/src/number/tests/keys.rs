//! The encoding of numbers in keys.

use super::*;

/// Stored data has these bytes, so they must not change.
#[test]
fn golden_key_bytes() {
    for (text, bytes) in [
        ("0", &[0x80, 0x00][..]),
        ("1", &[0xc1, 0x02]),
        ("10", &[0xc1, 0x14]),
        ("99", &[0xc1, 0xc6]),
        ("100", &[0xc2, 0x02]),
        ("123.4", &[0xc2, 0x03, 0x2f, 0x50]),
        ("0.1", &[0xc0, 0x14]),
        ("0.01", &[0xc0, 0x02]),
        ("-1", &[0x3e, 0xfd]),
        ("-123.4", &[0x3d, 0xfc, 0xd0, 0xaf]),
        ("1e-130", &[0x80, 0x02]),
        ("9e125", &[0xff, 0xb4]),
        ("-9e125", &[0x00, 0x4b]),
        ("-1e-130", &[0x7f, 0xfd]),
    ] {
        assert_eq!(encoded(&number(text)), bytes, "{text}");
    }
}

#[test]
fn invalid_encodings_are_refused() {
    let garbage: &[&[u8]] = &[
        &[],
        &[0x80],
        &[0xc1],
        &[0xc1, 0x03],
        // Non-canonical zeros: one with the wrong exponent byte, and a negative one.
        &[0xc1, 0x00],
        &[0x7f, 0xff],
        // Encodings whose first or last base-100 digit is 00.
        &[0xc1, 0x01, 0x02],
        &[0x80, 0x01, 0x02],
        &[0xc1, 0x03, 0x00],
        // Encodings with a base-100 digit above 99.
        &[0xc1, 0xc8],
        &[0xc1, 0xc9, 0x02],
        &[0xc1, 0xff, 0x02],
        &[0x3e, 0x00, 0xfd],
    ];
    for bytes in garbage {
        let mut input = *bytes;
        assert_eq!(Number::decode_key(&mut input), None, "{bytes:?}");
        assert_eq!(input, *bytes);
    }
    // Test the limit of 38 decimal digits. `pairs` decodes the base-100 digit `first`, followed by
    // `middle` times 99, and `last`.
    let pairs = |first: u8, middle: usize, last: u8| {
        let mut bytes = vec![0xc1, 2 * first + 1];
        bytes.extend(std::iter::repeat_n(2 * 99 + 1, middle));
        bytes.push(2 * last);
        Number::decode_key(&mut &bytes[..])
    };
    assert_eq!(pairs(9, 18, 90), Some(number("9.9999999999999999999999999999999999999")));
    assert_eq!(pairs(10, 18, 90), None);
    assert_eq!(pairs(9, 18, 91), None);
    assert_eq!(pairs(99, 18, 99), None);
    // The coefficients 2^128 + 1 and 2^128 + 101 must be refused, and not wrap around to 1 and 101.
    for end in [[14, 57], [15, 57]] {
        let wraps = [3, 40, 28, 23, 66, 92, 9, 38, 46, 34, 63, 37, 46, 7, 43, 17, 68, 21];
        let mut bytes = vec![0xc1];
        bytes.extend(wraps.iter().chain(&end).map(|pair| 2 * pair + 1));
        *bytes.last_mut().unwrap() -= 1;
        assert_eq!(Number::decode_key(&mut &bytes[..]), None);
    }
    assert_eq!(pairs(1, 300, 10), None);
}
