//! The problems that this node has recently found in the writes of other regions.

use std::collections::BTreeMap;

use stator_model::sync::Mutex;

const MINUTE_NS: u64 = 60_000_000_000;
/// Further tables or regions with the same problem are not remembered.
const NAMES_MAX: usize = 100;

#[derive(Default)]
pub struct RegionProblems {
    /// The tables with conflicts, each with the other region.
    pub conflicts: Expiring<String, 60>,
    /// The regions whose clocks are too far ahead.
    pub clocks_ahead_ms: Expiring<u64, 5>,
}

/// Values by name. Each is kept for so many minutes.
#[derive(Default)]
pub struct Expiring<T, const MINUTES: u64>(Mutex<BTreeMap<String, (T, u64)>>);

impl<T: Clone, const MINUTES: u64> Expiring<T, MINUTES> {
    /// `None` removes the value.
    pub fn set(&self, name: &str, value: Option<T>, now_ns: u64) {
        let mut values = self.0.lock();
        values.retain(|known, (_, until_ns)| known != name && now_ns < *until_ns);
        if let Some(value) = value.filter(|_| values.len() < NAMES_MAX) {
            values.insert(name.to_owned(), (value, now_ns + MINUTES * MINUTE_NS));
        }
    }

    pub fn current(&self, now_ns: u64) -> BTreeMap<String, T> {
        let values = self.0.lock();
        let current = values.iter().filter(|(_, (_, until_ns))| now_ns < *until_ns);
        current.map(|(name, (value, _))| (name.clone(), value.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_bounded_and_expire() {
        let values = Expiring::<usize, 1>::default();
        (0..2 * NAMES_MAX).for_each(|n| values.set(&n.to_string(), Some(n), 0));
        values.set("0", None, 0);
        assert_eq!(
            [MINUTE_NS - 1, MINUTE_NS].map(|at| values.current(at).len()),
            [NAMES_MAX - 1, 0]
        );
    }
}
