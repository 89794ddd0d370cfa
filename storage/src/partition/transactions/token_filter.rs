//! A Bloom filter of the tokens that a node has stored as a leader.
//!
//! Nearly every token is new, and the engine has to search all its levels to tell that. The filter
//! has a fixed size and is shared by all replicas of a node. If it is overloaded, more tokens are
//! looked up in the engine.

use stator_model::key::hash64;
use stator_model::sync::Mutex;

/// The size of the smallest generation.
const WORDS_MIN: usize = 64;
/// A token sets up to so many bits, all in one word.
const BITS: u32 = 4;

/// The filter. Times are wall times in milliseconds, as in the records of tokens.
pub(in crate::partition) struct TokenFilter {
    /// The size of a generation.
    words: usize,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    newer: Generation,
    older: Generation,
    /// Tokens before this time may have been dropped.
    complete_from_ms: u64,
}

#[derive(Default)]
struct Generation {
    /// Empty until the first token.
    words: Vec<u64>,
    /// All its tokens are before this time.
    until_ms: u64,
}

impl TokenFilter {
    /// Creates a filter that grows to about `bytes`.
    pub(in crate::partition) fn new(bytes: usize) -> Self {
        Self { words: (bytes / 2 / size_of::<u64>()).max(WORDS_MIN), inner: Mutex::default() }
    }

    /// Adds the engine key of a token. Tokens before `from_ms` have expired, and may be dropped.
    pub(in crate::partition) fn add(&self, key: &[u8], wall_ms: u64, from_ms: u64) {
        let (at, bits) = self.place(key);
        let Inner { newer, older, complete_from_ms } = &mut *self.inner.lock();
        if older.until_ms <= from_ms {
            *complete_from_ms = older.until_ms.max(*complete_from_ms);
            *older = std::mem::take(newer);
        }
        if newer.words.is_empty() {
            newer.words = vec![0; self.words];
        }
        newer.words[at] |= bits;
        newer.until_ms = newer.until_ms.max(wall_ms.saturating_add(1));
    }

    /// Whether a key was certainly not added with a time of `from_ms` or later.
    pub(in crate::partition) fn lacks(&self, key: &[u8], from_ms: u64) -> bool {
        let ((at, bits), inner) = (self.place(key), self.inner.lock());
        let has = |it: &Generation| it.words.get(at).is_some_and(|word| word & bits == bits);
        from_ms >= inner.complete_from_ms && !has(&inner.newer) && !has(&inner.older)
    }

    /// The position of a key's word, and its bits.
    fn place(&self, key: &[u8]) -> (usize, u64) {
        let hash = hash64(key);
        let bits = (0..BITS).fold(0, |bits, n| bits | 1 << ((hash >> (6 * n)) & 63));
        (((hash >> (6 * BITS)) % self.words as u64) as usize, bits)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn most_new_tokens_are_recognized_however_many_have_expired() {
        const LIFE: u64 = 1000;
        // Each token of a generation has 16 bits.
        let filter = TokenFilter::new(4 * LIFE as usize);
        let is_looked_up = |now: &u64| {
            let (key, from_ms) = (now.to_be_bytes(), now.saturating_sub(LIFE));
            let lacks = filter.lacks(&key, from_ms);
            filter.add(&key, *now, from_ms);
            !lacks
        };
        let lookups = (0..100 * LIFE).filter(is_looked_up).count();
        assert!(lookups < 2000, "{lookups} lookups for 100,000 tokens");
    }

    proptest! {
        #[test]
        fn no_token_is_denied_whatever_the_clocks_do(times in vec((0..40u64, 0..40u64), 1..60)) {
            let filter = TokenFilter::new(0);
            for (count, (wall_ms, from_ms)) in times.iter().enumerate() {
                filter.add(&count.to_be_bytes(), *wall_ms, *from_ms);
                for (key, (wall_ms, _)) in times[..=count].iter().enumerate() {
                    prop_assert!(!filter.lacks(&key.to_be_bytes(), *wall_ms));
                }
            }
        }
    }
}
