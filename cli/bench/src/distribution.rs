//! YCSB's distributions, which choose the records that operations use.
//!
//! - *uniform*: all records are equally likely.
//! - *zipfian*: a few records are very popular. Their ranks have a Zipf distribution with constant
//!   0.99, and are scattered over the table, so that popular records are not neighbours. As in
//!   YCSB, there are 10^10 ranks, whatever the size of the table. The first one receives 3.8% of
//!   all requests and the first hundred a fifth, so the results of tables with different sizes are
//!   comparable.
//! - *latest*: a Zipf distribution by age. The newest record is the most popular.
//!
//! Ranks are generated as in YCSB, by the method of Gray et al., "Quickly generating billion-record
//! synthetic databases" (1994).
//!
//! # Caveat
//! Uniform and zipfian only choose records that were loaded. Records that are inserted during the
//! run are read by *latest*, and as part of ranges.

use super::rng::{Rng, mix64};

#[cfg(test)]
mod tests;

/// The constant of the Zipf distribution.
const THETA: f64 = 0.99;
/// The number of ranks in the zipfian distribution, as in YCSB.
const SCATTERED_RANKS: u64 = 10_000_000_000;
/// The precomputed sum of 1 / i^0.99 for i from 1 to `SCATTERED_RANKS`.
const SCATTERED_ZETA: f64 = 26.469_028_201_783_02;

/// The name of a distribution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Distribution {
    /// All records equally often
    Uniform,
    /// A few records very often, spread over the table (constant 0.99)
    Zipfian,
    /// The latest records most often
    Latest,
}

/// Chooses record numbers.
#[derive(Clone, Debug)]
pub(super) enum Chooser {
    Uniform { records: u64 },
    Scattered { records: u64, ranks: Zipf },
    Latest { ages: Zipf },
}

impl Chooser {
    /// Creates a chooser for this number of loaded records, which is at least 1.
    pub(super) fn new(distribution: Distribution, records: u64) -> Self {
        match distribution {
            Distribution::Uniform => Self::Uniform { records },
            Distribution::Zipfian => {
                Self::Scattered { records, ranks: Zipf::known(SCATTERED_RANKS, SCATTERED_ZETA) }
            }
            Distribution::Latest => Self::Latest { ages: Zipf::new(records) },
        }
    }

    /// Returns a record number. `settled` is the current number of records.
    pub(super) fn next(&mut self, rng: &mut Rng, settled: u64) -> u64 {
        match self {
            Self::Uniform { records } => rng.below(*records),
            Self::Scattered { records, ranks } => mix64(ranks.next(rng)) % *records,
            Self::Latest { ages } => {
                ages.grow(settled);
                ages.items - 1 - ages.next(rng)
            }
        }
    }
}

/// Generates ranks from 0. The probability of rank `r` is proportional to 1 / (r + 1)^0.99.
#[derive(Clone, Debug)]
pub(super) struct Zipf {
    items: u64,
    /// The sum of 1 / i^theta for i from 1 to `items`.
    zeta: f64,
    eta: f64,
}

impl Zipf {
    /// Creates a distribution with this number of ranks, in linear time.
    fn new(items: u64) -> Self {
        let mut zipf = Self::known(1, 1.0);
        zipf.grow(items);
        zipf
    }

    /// Creates a distribution with `items` ranks, given the precomputed normalization constant
    /// `zeta`.
    fn known(items: u64, zeta: f64) -> Self {
        let zeta_2 = 1.0 + 0.5_f64.powf(THETA);
        let eta = (1.0 - (2.0 / items as f64).powf(1.0 - THETA)) / (1.0 - zeta_2 / zeta);
        Self { items, zeta, eta }
    }

    /// Increases the number of ranks.
    fn grow(&mut self, items: u64) {
        if items > self.items {
            let added: f64 = (self.items + 1..=items).map(|i| (i as f64).powf(THETA).recip()).sum();
            *self = Self::known(items, self.zeta + added);
        }
    }

    fn next(&self, rng: &mut Rng) -> u64 {
        let u = rng.fraction();
        let uz = u * self.zeta;
        if uz < 1.0 {
            return 0;
        }
        if uz < 1.0 + 0.5_f64.powf(THETA) {
            return 1.min(self.items - 1);
        }
        let rank = self.items as f64 * (self.eta * u - self.eta + 1.0).powf(1.0 / (1.0 - THETA));
        (rank as u64).min(self.items - 1)
    }
}
