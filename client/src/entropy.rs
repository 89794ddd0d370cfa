//! Random numbers for jitter, request ids and tokens. They need not be secret.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A random number generator (splitmix64) with a random seed, which tasks can share.
#[derive(Debug)]
pub(crate) struct Entropy {
    state: AtomicU64,
}

impl Entropy {
    /// Creates a generator with a random seed.
    pub(crate) fn new() -> Self {
        Self { state: AtomicU64::new(stator_machine::random()) }
    }

    /// Returns a random number.
    pub(crate) fn next(&self) -> u64 {
        const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
        let mut z = self.state.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a random number from 0 to 1.
    pub(crate) fn fraction(&self) -> f64 {
        // Keep the top 53 bits, which an `f64` can represent exactly.
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Generates the token of a transaction. Two generators can reach the same state, so half of
    /// its bits come from the machine.
    pub(crate) fn token(&self) -> String {
        String::from_utf8_lossy(&hex([self.next(), stator_machine::random()])).into()
    }

    /// Generates a unique request id.
    pub(crate) fn request_id(&self) -> Arc<str> {
        String::from_utf8_lossy(&hex([self.next(), self.next()])).into()
    }
}

/// Writes the digits by hand: this runs for every request, and `format!` is slower.
fn hex(halves: [u64; 2]) -> [u8; 32] {
    std::array::from_fn(|at| {
        b"0123456789abcdef"[(halves[at / 16] >> (4 * (at % 16))) as usize & 15]
    })
}
