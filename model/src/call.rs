//! The identity of a client's call, by which a node recognizes its retries.

use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

use crate::limits::CALL_ID_BYTES_MAX;

/// One attempt of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallAttempt {
    /// The hash of the client's id, the caller and the request. All attempts of a call share it.
    pub id: u128,
    /// The number of the attempt, from 1. Some SDKs count from 0. That number counts as a retry, so
    /// its fence stops their number 1.
    pub number: u8,
}

impl CallAttempt {
    /// The number of the first attempt.
    pub const FIRST: u8 = 1;
    /// The number of an attempt that has none, or a larger one. It counts as the latest retry.
    pub const UNNUMBERED: u8 = u8::MAX;

    /// Identifies an attempt by the client's `id` and its `context`: the caller, the operation and
    /// the request. `None` if the id is empty, too long, or not printable ASCII.
    ///
    /// Partitions store the result, so the hash must not change.
    #[must_use]
    pub fn new(id: &[u8], number: Option<u32>, context: &[&[u8]]) -> Option<Self> {
        if !(1..=CALL_ID_BYTES_MAX).contains(&id.len()) || !id.iter().all(u8::is_ascii_graphic) {
            return None;
        }
        let seed = context.iter().fold(0, |seed, part| xxh3_64_with_seed(part, seed));
        let number = number.and_then(|it| u8::try_from(it).ok());
        Some(Self { id: xxh3_128_with_seed(id, seed), number: number.unwrap_or(Self::UNNUMBERED) })
    }

    /// Whether an earlier attempt may have been applied.
    #[must_use]
    pub const fn is_retry(self) -> bool {
        self.number != Self::FIRST
    }

    /// The bytes that a node sends to another one.
    #[must_use]
    pub fn encode(self) -> [u8; 17] {
        let mut bytes = [self.number; 17];
        bytes[..16].copy_from_slice(&self.id.to_be_bytes());
        bytes
    }

    /// Decodes the result of [`CallAttempt::encode`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, &[number]) = bytes.split_first_chunk()? else { return None };
        Some(Self { id: u128::from_be_bytes(*id), number })
    }
}

/// Hashes the encoded key of an item together with the id of a call.
#[must_use]
pub fn hash_in_call(id: u128, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, id as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_counts_only_with_its_context() {
        let id = |id: &str, context: &[&[u8]]| {
            CallAttempt::new(id.as_bytes(), Some(1), context).map(|call| call.id)
        };
        let ids = [
            id("a", &[b"key:app", b"{}"]),
            id("b", &[b"key:app", b"{}"]),
            id("a", &[b"key:other", b"{}"]),
            id("a", &[b"key:app", b"{ }"]),
            id("a", &[b"key:app{", b"}"]),
        ];
        assert_eq!(ids.iter().flatten().collect::<std::collections::BTreeSet<_>>().len(), 5);
        assert_eq!(id("a", &[b"key:app", b"{}"]), ids[0]);
    }

    #[test]
    fn a_malformed_id_identifies_nothing() {
        let is_valid = |id: &str| CallAttempt::new(id.as_bytes(), Some(1), &[]).is_some();
        assert!(is_valid(&"x".repeat(128)));
        for id in ["", "a b", "é", &"x".repeat(129)] {
            assert!(!is_valid(id), "{id}");
        }
    }

    #[test]
    fn only_number_one_is_a_first_attempt() {
        for (number, expected) in
            [(Some(1), 1), (Some(2), 2), (Some(0), 0), (Some(257), 255), (None, 255)]
        {
            let call = CallAttempt::new(b"a", number, &[]).unwrap();
            assert_eq!((call.number, call.is_retry()), (expected, expected != 1));
            assert_eq!(CallAttempt::decode(&call.encode()), Some(call));
        }
        assert_eq!(CallAttempt::decode(&[]), None);
    }
}
