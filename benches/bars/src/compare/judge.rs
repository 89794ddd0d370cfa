//! Compares results with their targets.

use std::fmt;

use crate::Scale;
use crate::report::Outcome;

use super::plot::figure;

/// The target of a result.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Bar {
    AtLeast(f64),
    AtMost(f64),
}

impl Bar {
    fn holds(self, value: f64) -> bool {
        match self {
            Self::AtLeast(bound) => value >= bound,
            Self::AtMost(bound) => value <= bound,
        }
    }
}

impl fmt::Display for Bar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AtLeast(bound) => write!(f, "at least {}", figure(*bound)),
            Self::AtMost(bound) => write!(f, "at most {}", figure(*bound)),
        }
    }
}

/// Records a result with its target, and whether the target was reached. At the small scale,
/// targets do not apply.
pub(super) fn judge(
    outcome: &mut Outcome,
    scale: Scale,
    what: &str,
    value: f64,
    unit: &str,
    bar: Bar,
) {
    let value_told = format!("{}{unit}", figure(value));
    if scale == Scale::Small {
        return outcome.figure(what, value_told);
    }
    let holds = bar.holds(value);
    let verdict = if holds { "reached" } else { "**missed**" };
    outcome.figure(what, format!("{value_told} ({bar}{unit}: {verdict})"));
    outcome.verdicts.push(format!("{what} | {value_told} | {bar}{unit} | {verdict}"));
    outcome.require(holds, format!("{what} {value_told}, not {bar}{unit}"));
}
