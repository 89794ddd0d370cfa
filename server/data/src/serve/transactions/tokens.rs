//! Identifies the request behind a token, and remembers the tokens that this node has served.
//!
//! A transaction stores its token with its first item (R53), so a request without that item can miss
//! it. This memory notices such a reuse as long as the requests reach the same node.

use std::collections::HashMap;

use stator_model::api::{ReturnConsumedCapacity, TransactWriteItems};
use stator_model::sync::Mutex;
use stator_model::{Error, Result};
use stator_replicas::transactions::TOKEN_LIFE;
use stator_storage::partition::transactions::Token;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// The most tokens in one of the two generations. Together they take at most 7 MB.
const GENERATION_MAX: usize = 100_000;

/// The identity of a small transaction fits into this.
const USUAL_BYTES: usize = 256;

/// Returns the token of a request. Homes store the fingerprint, so its definition must not change.
///
/// # Errors
/// `ValidationException` if an item is malformed.
pub(super) fn token_of(
    request: &TransactWriteItems,
    capacity: ReturnConsumedCapacity,
) -> Result<Option<Token>> {
    let Some(text) = &request.client_request_token else { return Ok(None) };
    let capacity = match capacity {
        ReturnConsumedCapacity::Total => 1,
        ReturnConsumedCapacity::Indexes => 2,
        _ => 0,
    };
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    bytes.extend([capacity, request.return_item_collection_metrics.into()]);
    request.actions.iter().try_for_each(|action| action.put_identity(&mut bytes))?;
    Ok(Some(Token { text: text.clone().into(), fingerprint: xxh3_128(&bytes) }))
}

#[derive(Clone, Copy)]
struct Use {
    fingerprint: u64,
    /// By the node's monotonic clock.
    expires_ns: u64,
}

/// The uses of tokens by the hash of their text: the newer generation, then the older one.
type Generations = [HashMap<u64, Use>; 2];

/// The tokens of the last ten minutes, as far as they fit.
#[derive(Default)]
pub(crate) struct RecentTokens(Mutex<Generations>);

impl RecentTokens {
    /// Remembers a token whose request begins. Returns whether it was unknown.
    ///
    /// # Errors
    /// `IdempotentParameterMismatchException` if another request has used it.
    pub(super) fn remember(&self, token: &Token, now_ns: u64) -> Result<bool> {
        let (mut generations, id) = (self.0.lock(), xxh3_64(&token.text));
        let known = generations.iter().find_map(|uses| uses.get(&id).copied());
        match known.filter(|known| now_ns < known.expires_ns) {
            Some(known) if known.fingerprint == token.fingerprint as u64 => Ok(false),
            Some(_) => Err(Error::token_mismatch()),
            None => {
                insert(&mut generations, token, now_ns);
                Ok(true)
            }
        }
    }

    /// Starts the ten minutes of a token whose transaction has just committed.
    pub(super) fn renew(&self, token: &Token, now_ns: u64) {
        insert(&mut self.0.lock(), token, now_ns);
    }

    /// Forgets a token whose transaction has changed nothing.
    pub(super) fn forget(&self, token: &Token) {
        let id = xxh3_64(&token.text);
        self.0.lock().iter_mut().for_each(|uses| _ = uses.remove(&id));
    }
}

fn insert(generations: &mut Generations, token: &Token, now_ns: u64) {
    if generations[0].len() >= GENERATION_MAX {
        generations.swap(0, 1);
        generations[0].clear();
    }
    let expires_ns = now_ns.saturating_add(TOKEN_LIFE.as_nanos() as u64);
    generations[0]
        .insert(xxh3_64(&token.text), Use { fingerprint: token.fingerprint as u64, expires_ns });
}

#[cfg(test)]
mod tests {
    use stator_model::api::PutItem;
    use stator_model::{EncodedItem, ErrorKind, Item};

    use super::*;

    fn token(text: impl std::fmt::Display, fingerprint: u128) -> Token {
        Token { text: text.to_string().into(), fingerprint }
    }

    #[test]
    fn a_token_belongs_to_one_request_for_ten_minutes() {
        let (tokens, life_ns) = (RecentTokens::default(), 600_000_000_000);
        assert_eq!(tokens.remember(&token("a", 1), 0), Ok(true));
        assert_eq!(tokens.remember(&token("a", 1), 1), Ok(false));
        let reused = tokens.remember(&token("a", 2), life_ns - 1).map_err(|error| error.kind());
        assert_eq!(reused, Err(ErrorKind::IdempotentParameterMismatch));
        assert_eq!(tokens.remember(&token("a", 2), life_ns), Ok(true));
        tokens.forget(&token("a", 2));
        assert_eq!(tokens.remember(&token("a", 3), life_ns), Ok(true));
    }

    #[test]
    fn the_oldest_tokens_make_room() {
        let tokens = RecentTokens::default();
        (0..=2 * GENERATION_MAX).for_each(|number| tokens.renew(&token(number, 1), 0));
        assert_eq!(tokens.remember(&token(GENERATION_MAX, 1), 0), Ok(false));
        assert_eq!(tokens.remember(&token(0, 1), 0), Ok(true));
    }

    #[test]
    fn the_fingerprint_ignores_the_order_of_attributes_and_is_stable() {
        let fingerprint = |names: [&str; 2], capacity| {
            let encoded = |name: &str| EncodedItem::encode(&Item::from([(name.into(), 1.into())]));
            let bytes: Vec<u8> = names.iter().flat_map(|it| encoded(it).into_bytes()).collect();
            let item = EncodedItem::from_bytes(bytes.into());
            let put = PutItem { table_name: "music".into(), item, ..PutItem::default() };
            let request = TransactWriteItems::new(vec![put.into()]).with_client_request_token("t");
            token_of(&request, capacity).expect("valid").expect("a token").fingerprint
        };
        let plain = fingerprint(["a", "b"], ReturnConsumedCapacity::None);
        assert_eq!(fingerprint(["b", "a"], ReturnConsumedCapacity::None), plain);
        assert_ne!(fingerprint(["a", "b"], ReturnConsumedCapacity::Total), plain);
        assert_eq!(plain, 197_835_496_460_427_632_611_548_706_752_804_376_839);
    }
}
