//! An axis: the positions of values, and the labels.

/// The scale of an axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Scale {
    /// Linear, starting at 0.
    Linear,
    /// Logarithmic. Values must be positive.
    Log,
    /// Quantiles from 0 to 1, scaled so that 90%, 99% and 99.9% are evenly spaced.
    Percentile,
}

/// The definition of an axis.
#[derive(Clone, Debug)]
pub(in super::super) struct Axis {
    /// The name of the values, with their unit.
    pub(in super::super) name: String,
    pub(in super::super) scale: Scale,
}

impl Axis {
    pub(in super::super) fn new(name: &str, scale: Scale) -> Self {
        Self { name: name.to_owned(), scale }
    }
}

/// An axis with its range.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    scale: Scale,
    low: f64,
    high: f64,
}

impl Span {
    /// Creates an axis that contains all of these values.
    pub(super) fn around(scale: Scale, values: impl Iterator<Item = f64>) -> Self {
        let coordinates = values.filter_map(|value| coordinate(scale, value));
        let (low, high) = coordinates
            .fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), coordinate| {
                (low.min(coordinate), high.max(coordinate))
            });
        let (low, high) = if low > high { (0.0, 1.0) } else { (low, high) };
        match scale {
            Scale::Linear => {
                let high = if high > 0.0 { high } else { 1.0 };
                let step = step(high);
                Self { scale, low: 0.0, high: (high / step - 1e-9).ceil() * step }
            }
            // Add a margin, and widen the axis to at least half an order of magnitude.
            Scale::Log => {
                let (low, high) = (low - 0.05, high + 0.05);
                let missing = (0.5 - (high - low)).max(0.0) / 2.0;
                Self { scale, low: low - missing, high: high + missing }
            }
            Scale::Percentile => Self { scale, low: 0.0, high: high.max(1.0) },
        }
    }

    /// Creates a linear axis from 0 to `high`, without rounding `high` up to a tick.
    pub(super) fn up_to(high: f64) -> Self {
        Self { scale: Scale::Linear, low: 0.0, high: high.max(1e-9) }
    }

    /// The position of a value on the axis, from 0 to 1. `None` if the scale does not contain the
    /// value.
    pub(super) fn at(&self, value: f64) -> Option<f64> {
        coordinate(self.scale, value)
            .map(|coordinate| (coordinate - self.low) / (self.high - self.low))
    }

    /// The values to label, and their labels.
    pub(super) fn ticks(&self) -> Vec<(f64, String)> {
        let named = |value: f64| (value, super::figure(value));
        match self.scale {
            Scale::Linear => {
                let step = step(self.high);
                (0..=(self.high / step + 1e-9) as u32).map(|n| named(f64::from(n) * step)).collect()
            }
            Scale::Log => {
                // Label fewer values per power of ten on a wider range, so that the labels do not
                // overlap.
                let of: &[f64] = match self.high - self.low {
                    long if long > 2.5 => &[1.0],
                    long if long > 1.2 => &[1.0, 3.0],
                    _ => &[1.0, 2.0, 3.0, 5.0, 7.0],
                };
                (self.low.floor() as i32..=self.high.ceil() as i32)
                    .flat_map(|decade| of.iter().map(move |first| first * 10_f64.powi(decade)))
                    .filter(|value| (self.low..=self.high).contains(&value.log10()))
                    .map(named)
                    .collect()
            }
            Scale::Percentile => {
                let nines = (1..=self.high.floor() as i32).map(|nines| {
                    let share = 1.0 - 10_f64.powi(-nines);
                    let digits = usize::try_from(nines - 2).unwrap_or(0);
                    (share, format!("{:.digits$}%", share * 100.0))
                });
                [(0.0, "0%".to_owned()), (0.5, "50%".to_owned())].into_iter().chain(nines).collect()
            }
        }
    }
}

/// Maps a value to a linear coordinate on this scale.
fn coordinate(scale: Scale, value: f64) -> Option<f64> {
    match scale {
        _ if !value.is_finite() => None,
        Scale::Linear => Some(value),
        Scale::Log => (value > 0.0).then(|| value.log10()),
        Scale::Percentile => (0.0..1.0).contains(&value).then(|| -(1.0 - value).log10()),
    }
}

/// Returns a round step that divides the length into 4 to 8 parts.
fn step(length: f64) -> f64 {
    let rough = length / 5.0;
    let decade = 10_f64.powf(rough.log10().floor());
    let round =
        [1.0, 2.0, 2.5, 5.0, 10.0].into_iter().find(|round| round * decade >= rough * 0.999);
    round.unwrap_or(10.0) * decade
}
