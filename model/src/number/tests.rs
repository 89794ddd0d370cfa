use std::hash::{BuildHasher, RandomState};

use proptest::prelude::*;

use super::Number;
use super::reference::Decimal;
use crate::error::{Applied, ErrorKind, Retry};

const OVERFLOW: &str =
    "Number overflow. Attempting to store a number with magnitude larger than supported range";
const UNDERFLOW: &str =
    "Number underflow. Attempting to store a number with magnitude smaller than supported range";
const PRECISION: &str = "Attempting to store more than 38 significant digits in a Number";
const NINES: &str = "99999999999999999999999999999999999999";

mod keys;

fn number(text: &str) -> Number {
    text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[track_caller]
fn refused(text: &str) -> String {
    let error = text.parse::<Number>().expect_err(text);
    assert_eq!(error.kind(), ErrorKind::Validation);
    assert_eq!(error.applied(), Applied::No);
    assert_eq!(error.retry(), Retry::Never);
    error.message().to_owned()
}

/// Generates the parts of a valid number: its sign, its digits, and the power of ten of its last
/// digit.
fn parts() -> impl Strategy<Value = (bool, String, i32)> {
    let digits = prop_oneof![
        3 => "[1-9][0-9]{0,37}",
        2 => "[1-9]0{0,36}[0-9]?",
        1 => "9{1,38}",
        1 => "[1-9]",
        1 => Just("0".to_owned()),
    ];
    (any::<bool>(), digits, any::<bool>(), 0..256i32).prop_map(|(negative, digits, near, at)| {
        // Half of the numbers are close together, so that sums and comparisons are not trivial.
        let magnitude = if near { at % 40 - 20 } else { at - 130 };
        let exponent = magnitude - (digits.len() as i32 - 1);
        (negative, digits, exponent)
    })
}

fn any_number() -> impl Strategy<Value = (Number, Decimal)> {
    parts().prop_map(|(negative, digits, exponent)| {
        let sign = if negative { "-" } else { "" };
        // Write zero with the exponent 0, because the parser refuses an out-of-range exponent even
        // for zero.
        let exponent = if digits == "0" { 0 } else { exponent };
        let text = format!("{sign}{digits}e{exponent}");
        (number(&text), Decimal::new(negative, &digits, exponent))
    })
}

fn encoded(number: &Number) -> Vec<u8> {
    let mut out = Vec::new();
    number.encode_key(&mut out);
    out
}

#[test]
fn canonical_form() {
    for (written, answered) in [
        ("1", "1"),
        ("0", "0"),
        ("-0", "0"),
        ("-0.0", "0"),
        ("+0", "0"),
        ("00", "0"),
        ("0e5", "0"),
        ("0.0e3", "0"),
        ("0e-5", "0"),
        ("100", "100"),
        ("1E+2", "100"),
        ("1e3", "1000"),
        ("+1000", "1000"),
        ("001000.00", "1000"),
        ("007", "7"),
        ("001.23", "1.23"),
        ("1.10", "1.1"),
        ("1.5e2", "150"),
        ("1e-3", "0.001"),
        ("123e-2", "1.23"),
        ("1.23e-1", "0.123"),
        (".5", "0.5"),
        ("-.5", "-0.5"),
        ("5.", "5"),
        ("5.e1", "50"),
        ("-273.15", "-273.15"),
        ("9.9e10", "99000000000"),
        ("1e-20", "0.00000000000000000001"),
        ("-17.4E37", "-174000000000000000000000000000000000000"),
        ("1e+0000000000000000000000000000000000005", "100000"),
        (NINES, NINES),
    ] {
        assert_eq!(number(written).to_string(), answered, "{written}");
    }
    assert_eq!(number("1e125").to_string(), format!("1{}", "0".repeat(125)));
    assert_eq!(number("1e-130").to_string(), "0.".to_owned() + &"0".repeat(129) + "1");
    assert_eq!(number("-9e-130").to_string(), "-0.".to_owned() + &"0".repeat(129) + "9");
    let longest = number("-1.2345678901234567890123456789012345678e-130").to_string();
    assert_eq!(longest.len(), 170);
}

#[test]
fn display_respects_width() {
    assert_eq!(
        format!("{:>6}|{:<6}|{:06}", number("-1.5"), number("2"), number("-3")),
        "  -1.5|2     |-00003"
    );
}

#[test]
fn texts_that_are_not_numbers_are_refused() {
    for text in [
        "",
        "abc",
        "NaN",
        "Infinity",
        "-Infinity",
        "-",
        "+",
        ".",
        "-.",
        "e5",
        ".e5",
        "1e",
        "1e+",
        "1e-",
        "1e5.0",
        "1.2.3",
        "--1",
        "+-1",
        " 1",
        "1 ",
        "1_000",
        "1,5",
        "0x10",
        "١",
        "1e5x",
        "1-",
        "\0",
    ] {
        let expected = format!("The parameter cannot be converted to a numeric value: {text}");
        assert_eq!(refused(text), expected);
    }
}

#[test]
fn a_long_text_is_not_echoed_whole() {
    let message = refused(&"é".repeat(1_000_000));
    assert!(message.len() < 1200, "{}", message.len());
    assert!(message.ends_with("éé"));
}

#[test]
fn magnitude() {
    for text in
        ["1e125", "9.99999999e125", "0.1e126", "0.001e128", "1e-130", "10e-131", "1000e-133"]
    {
        number(text);
        number(&format!("-{text}"));
    }
    for text in ["1e126", "11e125", "10e125", "1.0e100000000", "1e9223372036854775807", "1000e123"]
    {
        assert_eq!(refused(text), OVERFLOW, "{text}");
        assert_eq!(refused(&format!("-{text}")), OVERFLOW, "{text}");
    }
    for text in ["1e-131", "0.9e-130", "9e-131", "0.01e-129", "1e-9223372036854775808"] {
        assert_eq!(refused(text), UNDERFLOW, "{text}");
        assert_eq!(refused(&format!("-{text}")), UNDERFLOW, "{text}");
    }
    // Exponents at the limits of i64 must not wrap around when the parser adjusts them for the
    // digits.
    assert_eq!(refused("10e9223372036854775807"), OVERFLOW);
    assert_eq!(refused("0.12e-9223372036854775808"), UNDERFLOW);
    for text in ["1e9223372036854775808", "1e-9223372036854775809", "0e18446744073709551616"] {
        let not_numeric = format!("The parameter cannot be converted to a numeric value: {text}");
        assert_eq!(refused(text), not_numeric);
    }
    // A number that is out of range and also has too many digits gets the range error.
    assert_eq!(refused(&format!("{NINES}9e125")), OVERFLOW);
    assert_eq!(refused(&format!("0.{NINES}9e-130")), UNDERFLOW);
}

/// As in DynamoDB, zero is refused if it is written with an out-of-range exponent, such as `0e126`.
#[test]
fn magnitude_of_zero() {
    for text in ["0e125", "0.0e126", "0.00e127", "0e-130", "0.0e-129", "-0e125"] {
        assert_eq!(number(text), Number::ZERO, "{text}");
    }
    assert_eq!(refused("0e126"), OVERFLOW);
    assert_eq!(refused("-00e126"), OVERFLOW);
    assert_eq!(refused("0.0e127"), OVERFLOW);
    assert_eq!(refused("0e-131"), UNDERFLOW);
    assert_eq!(refused("0e999999999999999999"), OVERFLOW);
}

#[test]
fn precision() {
    for text in [
        "3.1415926535897932384626433832795028841",
        "314159265358979323846.26433832795028841",
        "31415926535897932384626433832795028841e30",
        "00000000000000000000031415926535897932384626433832795028841000000000000000.0000000",
        "0.00000000000000000000000000000000000000000000031415926535897932384626433832795028841",
    ] {
        number(text);
    }
    for text in [
        "3.14159265358979323846264338327950288419",
        "314159265358979323846264338327950288419e30",
        "100000000000000000000000000000000000001",
        "1.00000000000000000000000000000000000001",
    ] {
        assert_eq!(refused(text), PRECISION, "{text}");
    }
}

#[test]
fn a_long_text_is_parsed_in_one_pass() {
    let zeros = "0".repeat(2_000_000);
    assert_eq!(number(&format!("-{zeros}1")).to_string(), "-1");
    assert_eq!(number(&format!("1.{zeros}")).to_string(), "1");
    assert_eq!(number(&format!("0.{zeros}12e2000001")).to_string(), "1.2");
    assert_eq!(number(&format!("12{zeros}e-2000000")).to_string(), "12");
    assert_eq!(number(&format!("1e-{zeros}1")).to_string(), "0.1");
    assert_eq!(refused(&format!("1{zeros}")), OVERFLOW);
    assert_eq!(refused(&format!("0.{zeros}1")), UNDERFLOW);
    assert_eq!(refused(&format!("1{zeros}1e-2000001")), PRECISION);
    assert_eq!(refused(&"7".repeat(2_000_000)), OVERFLOW);
}

#[test]
fn sums() {
    for (a, b, sum) in [
        ("1", "2", "3"),
        ("1", "-1", "0"),
        ("-1", "-2", "-3"),
        ("0.1", "0.2", "0.3"),
        ("10000000000000000000000", "1", "10000000000000000000001"),
        ("10000000000000000000000", "-1", "9999999999999999999999"),
        ("9e125", "9e124", "9.9e125"),
        ("1e125", "0", "1e125"),
        ("1e37", "1", "10000000000000000000000000000000000001"),
        // The sum has 39 digits, but it fits because only one is significant.
        (NINES, "1", "1e38"),
        ("5e37", "5e37", "1e38"),
        // An intermediate result is 10^38, which has 39 digits.
        ("1e38", "-1", NINES),
        ("-1e38", "1", "-99999999999999999999999999999999999999"),
        ("9e125", "-9e125", "0"),
        ("2.2e-130", "-1.2e-130", "1e-130"),
    ] {
        assert_eq!(number(a).checked_add(&number(b)), Ok(number(sum)), "{a} + {b}");
        assert_eq!(number(b).checked_add(&number(a)), Ok(number(sum)), "{b} + {a}");
        assert_eq!(number(sum).checked_sub(&number(a)), Ok(number(b)), "{sum} - {a}");
    }
}

#[test]
fn sums_that_do_not_fit() {
    for (a, b, message) in [
        ("9e125", "9e125", OVERFLOW),
        ("-9e125", "-1e125", OVERFLOW),
        // As in DynamoDB, a sum with more than 38 significant digits is reported as an overflow.
        ("1e50", "1", OVERFLOW),
        ("1e50", "-1", OVERFLOW),
        ("1e38", "1", OVERFLOW),
        ("3e38", "1", OVERFLOW),
        ("4e38", "-1", OVERFLOW),
        ("1e39", "-1", OVERFLOW),
        (NINES, "0.1", OVERFLOW),
        ("1e125", "1e-130", OVERFLOW),
        ("1e125", "-1.2345678901234567890123456789012345678e-130", OVERFLOW),
        // The difference of two nearly equal tiny numbers underflows.
        ("1.5e-130", "-1.4e-130", UNDERFLOW),
    ] {
        let error = number(a).checked_add(&number(b)).expect_err(a);
        assert_eq!((error.kind(), error.message()), (ErrorKind::Validation, message), "{a} + {b}");
    }
}

#[test]
fn integers() {
    for value in [0, 1, -1, 10, 100, -7_000, i64::MAX, i64::MIN, 1_000_000_000_000_000_000] {
        let number = Number::from(value);
        assert_eq!(number.to_string(), value.to_string());
        assert_eq!(number, value.to_string().parse().unwrap());
        assert_eq!(number.to_i64(), Some(value));
        assert_eq!(number.to_u64(), u64::try_from(value).ok());
        assert_eq!(number.to_i128(), Some(i128::from(value)));
    }
    assert_eq!(Number::from(u64::MAX).to_u64(), Some(u64::MAX));
    assert_eq!(Number::from(u64::MAX).to_i64(), None);
    assert_eq!(Number::from(-5i32), Number::from(-5i64));
    assert_eq!(Number::from(5u32), Number::from(5u64));
    assert_eq!(number("1.5").to_i64(), None);
    assert_eq!(number("9223372036854775808").to_i64(), None);
    assert_eq!(number("1e125").to_i128(), None);
    assert_eq!(number(NINES).to_i128(), Some(99999999999999999999999999999999999999));
    assert_eq!(number("-17e37").to_i128(), Some(-170000000000000000000000000000000000000));
    assert_eq!(number("18e37").to_i128(), None);
}

#[test]
fn floats() {
    for (value, text) in [
        (0.1, "0.1"),
        (-0.0, "0"),
        (1e100, "1e100"),
        (1.0 / 3.0, "0.3333333333333333"),
        (-2.5e-7, "-0.00000025"),
    ] {
        let converted = Number::try_from(value).unwrap();
        assert_eq!(converted, number(text));
        assert_eq!(converted.to_f64(), value);
    }
    assert_eq!(number("1e-130").to_f64(), 1e-130);
    assert_eq!(number("0.1000000000000000055511151231257827021").to_f64(), 0.1);
    assert_eq!(Number::try_from(f64::MAX).unwrap_err().message(), OVERFLOW);
    assert_eq!(Number::try_from(f64::MIN_POSITIVE).unwrap_err().message(), UNDERFLOW);
    for value in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        let message = Number::try_from(value).unwrap_err().message().to_owned();
        assert!(message.starts_with("The parameter cannot be converted"), "{message}");
    }
}

#[test]
fn sizes() {
    for (text, size) in [
        ("0", 1),
        ("1", 2),
        ("12", 2),
        ("123", 3),
        ("1234", 3),
        ("100", 2),
        ("1000", 2),
        ("1.2", 3),
        ("12.3", 3),
        ("-1", 3),
        ("-1234", 4),
        ("1e125", 2),
        (NINES, 20),
        // These 38 digits need 20 base-100 digits instead of 19: `09 99 ... 99 90`.
        ("9.9999999999999999999999999999999999999", 21),
        ("-9.9999999999999999999999999999999999999", 22),
    ] {
        assert_eq!(number(text).size(), size, "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn text_agrees_with_the_reference((number, decimal) in any_number()) {
        prop_assert_eq!(number.to_string(), decimal.text());
        prop_assert_eq!(number.to_string().parse::<Number>(), Ok(number));
    }

    /// All notations of a value are equal and have the same hash.
    #[test]
    fn spelling_does_not_matter(
        (negative, digits, exponent) in parts(),
        front in 0..50usize, behind in 0..50usize, point in 0..100usize, plus in any::<bool>(),
    ) {
        prop_assume!(digits != "0");
        let padded = format!("{}{digits}{}", "0".repeat(front), "0".repeat(behind));
        let point = point.min(padded.len());
        let (whole, fraction) = padded.split_at(point);
        let exponent_written = exponent - behind as i32 + fraction.len() as i32;
        let sign = if negative { "-" } else if plus { "+" } else { "" };
        let other = number(&format!("{sign}{whole}.{fraction}E{exponent_written:+}"));
        let plain = number(&format!("{}{digits}e{exponent}", if negative { "-" } else { "" }));
        prop_assert_eq!(other, plain);
        let hasher = RandomState::new();
        prop_assert_eq!(hasher.hash_one(other), hasher.hash_one(plain));
    }

    #[test]
    fn sums_agree_with_the_reference((a, a_decimal) in any_number(), (b, b_decimal) in any_number()) {
        for (outcome, expected) in [
            (a.checked_add(&b), a_decimal.sum(&b_decimal)),
            (a.checked_sub(&b), a_decimal.sum(&b_decimal.negated())),
        ] {
            match outcome {
                Ok(sum) => {
                    prop_assert!(expected.fits(), "{} {} gave {}", a, b, sum);
                    prop_assert_eq!(sum.to_string(), expected.text());
                    prop_assert_eq!(sum, number(&expected.text()));
                }
                Err(error) => {
                    prop_assert!(!expected.fits(), "{} {}: {}", a, b, error);
                    let under = expected.magnitude().is_some_and(|magnitude| magnitude < -130);
                    prop_assert_eq!(error.message(), if under { UNDERFLOW } else { OVERFLOW });
                }
            }
        }
    }

    #[test]
    fn order_agrees_with_the_reference((a, a_decimal) in any_number(), (b, b_decimal) in any_number()) {
        prop_assert_eq!(a.cmp(&b), a_decimal.cmp(&b_decimal));
        prop_assert_eq!(a == b, a_decimal == b_decimal);
        prop_assert_eq!(encoded(&a).cmp(&encoded(&b)), a_decimal.cmp(&b_decimal), "{} {}", a, b);
    }

    #[test]
    fn keys_survive_a_round_trip((number, _) in any_number(), behind in any::<Vec<u8>>()) {
        let mut bytes = encoded(&number);
        prop_assert!(bytes.len() <= 21);
        prop_assert_eq!(bytes.len(), number.size().max(2) - usize::from(number.is_negative()));
        bytes.extend(&behind);
        let mut input = &bytes[..];
        prop_assert_eq!(Number::decode_key(&mut input), Some(number));
        prop_assert_eq!(input, &behind[..]);
    }

    /// If random bytes decode to a number, encoding that number again must give the same bytes.
    #[test]
    fn garbage_is_refused_or_canonical(bytes in prop::collection::vec(any::<u8>(), 0..24)) {
        let mut input = &bytes[..];
        if let Some(number) = Number::decode_key(&mut input) {
            let read = bytes.len() - input.len();
            prop_assert_eq!(encoded(&number), &bytes[..read]);
            prop_assert_eq!(number, number.to_string().parse().unwrap());
        }
    }

    #[test]
    fn any_text_is_read_or_refused(text in "[-+.eE0-9]{0,12}|.{0,8}") {
        if let Ok(number) = text.parse::<Number>() {
            prop_assert_eq!(number.to_string().parse(), Ok(number));
            // If the standard library can parse the text, too, the values are equal.
            prop_assert_eq!(text.parse::<f64>().ok(), Some(number.to_f64()));
        } else if let Ok(float) = text.parse::<f64>() {
            prop_assert!(!float.is_finite() || float == 0.0 || !(1e-130..1e126).contains(&float.abs()));
        }
    }
}

#[test]
fn a_number_in_debug_shows_its_digits() {
    let values = ["0", "-19.90", "1e-130", "12345678901234567890123456789012345678"];
    for value in values.map(number) {
        assert_eq!(format!("{value:?}"), value.to_string());
    }
    assert_eq!(format!("{:?}", number("-19.90")), "-19.9");
}
