//! Compares results with their targets.

use std::fmt;

use crate::Scale;
use crate::plot::figure;
use crate::report::Outcome;

/// The target of a result.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Bar {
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
pub(crate) fn judge(
    outcome: &mut Outcome,
    scale: Scale,
    what: &str,
    value: f64,
    unit: &str,
    bar: Bar,
) {
    let shown = format!("{}{unit}", figure(value));
    if scale == Scale::Small {
        return outcome.figure(what, shown);
    }
    outcome.verdicts.push((what.to_owned(), shown, format!("{bar}{unit}"), bar.holds(value)));
}
