//! A sample of the keys in recent requests, whose size does not depend on their number.
//!
//! One request in `stride` is sampled, and counts `stride` times. The stride follows the load of
//! the last interval, and doubles whenever the current one has had enough samples.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use stator_model::sync::Mutex;
use stator_proto::peer::v1::HotKey;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::history::INTERVAL;

/// The number of samples that an interval aims at.
const PER_INTERVAL: usize = 256;
/// The rates are those of this many intervals.
const INTERVALS: usize = 5;
/// A report has at most so many keys.
const KEYS_MAX: usize = 300;

/// One key of a sampled request.
pub struct SampledKey {
    pub table_name: String,
    pub group: u64,
    pub hash: u64,
    pub key: Option<String>,
    pub is_write: bool,
    /// The number of uses that it stands for.
    pub weight: f64,
}

#[derive(Default)]
struct Samples {
    current: Vec<SampledKey>,
    /// The keys that were selected with the current stride. A request without any counts as one.
    selected: usize,
    ended: VecDeque<Vec<SampledKey>>,
}

#[derive(Default)]
pub struct KeySample {
    /// The stride is two to the power of this.
    stride_bits: AtomicU32,
    /// Changes with each interval, so that other requests are selected.
    seed: AtomicU32,
    samples: Mutex<Samples>,
}

impl KeySample {
    /// Returns the stride if the request with this number is sampled.
    pub fn selects(&self, number: u64) -> Option<u32> {
        let stride = 1 << self.stride_bits.load(Relaxed);
        let draw = xxh3_64_with_seed(&number.to_le_bytes(), self.seed.load(Relaxed).into());
        (draw as u32 & (stride - 1) == 0).then_some(stride)
    }

    /// Records the keys of a selected request.
    pub fn add(&self, keys: Vec<SampledKey>) {
        let mut samples = self.samples.lock();
        samples.selected += keys.len().max(1);
        samples.current.extend(keys);
        if samples.selected >= PER_INTERVAL {
            samples.selected = 0;
            self.set_stride_bits(self.stride_bits.load(Relaxed) + 1);
        }
    }

    /// Begins the next interval, after one with this many requests.
    pub fn end_interval(&self, requests: u64) {
        let mut samples = self.samples.lock();
        let ended = std::mem::take(&mut samples.current);
        samples.ended.truncate(INTERVALS - 1);
        samples.ended.push_front(ended);
        samples.selected = 0;
        self.set_stride_bits(requests.div_ceil(PER_INTERVAL as u64).next_power_of_two().ilog2());
        self.seed.fetch_add(1, Relaxed);
    }

    fn set_stride_bits(&self, bits: u32) {
        self.stride_bits.store(bits.min(u32::BITS - 1), Relaxed);
    }

    /// The requests per second for each partition, and for the most requested keys.
    pub fn rates(&self) -> (BTreeMap<u64, f64>, Vec<HotKey>) {
        let samples = self.samples.lock();
        let seconds = INTERVAL.as_secs_f64() * samples.ended.len() as f64;
        let mut partitions = BTreeMap::new();
        let keys = samples.ended.iter().flatten().map(|sampled| {
            let rate = sampled.weight / seconds;
            *partitions.entry(sampled.group).or_default() += rate;
            let (reads, writes) = if sampled.is_write { (0.0, rate) } else { (rate, 0.0) };
            let (table_name, key) = (sampled.table_name.clone(), sampled.key.clone());
            HotKey { table_name, hash: sampled.hash, key, reads, writes }
        });
        let keys: Vec<_> = keys.collect();
        drop(samples);
        let mut keys = hottest_first(keys);
        keys.truncate(KEYS_MAX);
        (partitions, keys)
    }
}

/// Adds up the rates of each key, and sorts the keys by them.
pub fn hottest_first(keys: impl IntoIterator<Item = HotKey>) -> Vec<HotKey> {
    let mut sums = BTreeMap::<_, HotKey>::new();
    for HotKey { table_name, hash, key, reads, writes } in keys {
        let new = || HotKey { table_name: table_name.clone(), hash, ..HotKey::default() };
        let sum = sums.entry((table_name.clone(), hash)).or_insert_with(new);
        (sum.reads, sum.writes) = (sum.reads + reads, sum.writes + writes);
        sum.key = sum.key.take().or(key);
    }
    let mut keys: Vec<_> = sums.into_values().collect();
    keys.sort_by(|a, b| (b.reads + b.writes).total_cmp(&(a.reads + a.writes)));
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sudden_load_keeps_the_sample_small_and_shows_its_hot_key() {
        const REQUESTS: u64 = 1_000_000;
        let sample = KeySample::default();
        for _ in 0..2 * INTERVALS {
            for number in 0..REQUESTS {
                let Some(stride) = sample.selects(number) else { continue };
                let hash = if number % 2 == 0 { 0 } else { number };
                let (table_name, weight) = ("music".to_owned(), stride.into());
                sample.add(vec![SampledKey {
                    table_name,
                    group: 7,
                    hash,
                    key: None,
                    is_write: true,
                    weight,
                }]);
            }
            assert!(sample.samples.lock().current.len() < 4000);
            sample.end_interval(REQUESTS);
        }
        assert!(sample.samples.lock().ended.iter().flatten().count() < 1500);
        let (partitions, keys) = sample.rates();
        assert!((450_000.0..550_000.0).contains(&partitions[&7]), "{partitions:?}");
        assert!(
            keys[0].hash == 0 && (210_000.0..290_000.0).contains(&keys[0].writes),
            "{:?}",
            keys[0]
        );
    }
}
