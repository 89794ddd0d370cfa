//! A reproducible random number generator: splitmix64 with a seed.

/// A random number generator. Each client has its own, so that they do not wait for each other.
#[derive(Clone, Debug)]
pub(super) struct Rng {
    state: u64,
}

impl Rng {
    /// Creates the generator for client number `caller`. Clients with the same `seed` get different
    /// sequences.
    pub(super) fn new(seed: u64, caller: u64) -> Self {
        Self { state: mix64(seed ^ mix64(caller)) }
    }

    /// Returns a random number.
    pub(super) fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix64(self.state)
    }

    /// Returns a random number below `end`, which must not be 0. The bias is below `end` / 2^64.
    pub(super) fn below(&mut self, end: u64) -> u64 {
        ((u128::from(self.next()) * u128::from(end)) >> 64) as u64
    }

    /// Returns a random number from 0 to 1, exclusive.
    pub(super) fn fraction(&mut self) -> f64 {
        // An `f64` has 53 significant bits.
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }
}

/// The finalizer of splitmix64. It is a bijection, so different numbers remain different.
pub(super) const fn mix64(number: u64) -> u64 {
    let mut z = number;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
