//! Parses sizes and times. Units may be in upper or lower case, after at most one space.

/// The most digits after the decimal point. With it, all digits fit into a `u128`.
const FRACTION_DIGITS_MAX: usize = 9;

/// Parses a size such as `512MiB`, `1.5Gi` or `2GB`, and rounds it down to whole bytes. As in
/// Kubernetes, units with an `i` are powers of 1,024, and the others are powers of 1,000.
pub(super) fn bytes(text: &str) -> Option<u64> {
    let (number, unit, "") = term(text)? else { return None };
    let prefix = unit.strip_suffix('b').unwrap_or(&unit);
    let (prefix, base) = prefix.strip_suffix('i').map_or((prefix, 1000_u64), |rest| (rest, 1024));
    let factor = match (prefix, base) {
        ("", 1000) => return number.times_exactly(1),
        ("k", _) => base,
        ("m", _) => base.pow(2),
        ("g", _) => base.pow(3),
        ("t", _) => base.pow(4),
        _ => return None,
    };
    number.times(factor)
}

/// Parses a time such as `250ms`, `1.5s` or `1h30m`. Only `0` needs no unit.
pub(super) fn milliseconds(mut text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let (mut total, mut last_factor) = (0_u64, u64::MAX);
    loop {
        let (number, unit, rest) = term(text)?;
        // Units must descend: `1m30m` is a typo.
        last_factor = time_factor(&unit).filter(|factor| *factor < last_factor)?;
        // Do not round: `0.5ms` would become 0, which disables some settings.
        total = total.checked_add(number.times_exactly(last_factor)?)?;
        if rest.is_empty() {
            return Some(total);
        }
        text = rest.strip_prefix(' ').unwrap_or(rest);
    }
}

fn time_factor(unit: &str) -> Option<u64> {
    Some(match unit {
        "ms" => 1,
        "s" | "sec" | "secs" | "second" | "seconds" => 1_000,
        "m" | "min" | "mins" | "minute" | "minutes" => 60_000,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 86_400_000,
        "w" | "week" | "weeks" => 604_800_000,
        _ => return None,
    })
}

/// A decimal number, as the exact fraction `digits / scale`.
#[derive(Clone, Copy)]
struct Decimal {
    digits: u128,
    scale: u128,
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
        if fraction.len() > FRACTION_DIGITS_MAX {
            return None;
        }
        let scale = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
        let [whole, fraction] = [whole, fraction].map(|digits| digits.parse::<u64>().ok());
        Some(Self { digits: u128::from(whole?) * scale + u128::from(fraction?), scale })
    }

    /// Multiplies, and rounds down.
    fn times(self, factor: u64) -> Option<u64> {
        u64::try_from(self.digits.checked_mul(factor.into())? / self.scale).ok()
    }

    /// Multiplies. `None` if the product is not a whole number.
    fn times_exactly(self, factor: u64) -> Option<u64> {
        let is_whole = self.digits.checked_mul(factor.into())?.is_multiple_of(self.scale);
        self.times(factor).filter(|_| is_whole)
    }
}

/// Splits a text into its first number, that number's unit in lower case, and the rest.
fn term(text: &str) -> Option<(Decimal, String, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, rest) = text.split_at_checked(end)?;
    let rest = rest.strip_prefix(' ').unwrap_or(rest);
    let end = rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len());
    let (unit, rest) = rest.split_at_checked(end)?;
    Some((Decimal::parse(number)?, unit.to_ascii_lowercase(), rest))
}
