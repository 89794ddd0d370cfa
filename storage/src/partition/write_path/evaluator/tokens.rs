//! Finds and stores the tokens of transactions (R53).
//!
//! A commit stores its token under the hash of the first item. A copy of the request with its actions
//! in another order has that item too, and looks the token up there in the step that locks or writes
//! the item. If that step comes first, its lock keeps the other commit waiting. So the two copies
//! cannot both commit.

use bytes::Bytes;

use super::{PartitionEvaluator, PartitionRequest};
use crate::error::Result;
use crate::key::EngineKey;
use crate::machine::Draft;
use crate::mutation::{Mutation, planted};
use crate::partition::transactions::records::{StoredToken, TokenRecord};
use crate::partition::transactions::{Commit, Part, Step, StepOutcome, Token};

impl PartitionEvaluator {
    /// The outcome of a commit whose token is used already.
    pub(super) fn find_token_of_commit(&self, commit: &Commit) -> Result<Option<StepOutcome>> {
        let Some(token) = &commit.token else { return Ok(None) };
        let actions = commit.part.actions.iter().filter(|_| commit.is_token_shared);
        let hashes = actions.map(|action| action.write.key.hash());
        let hashes = std::iter::once(commit.attempt.hash).chain(hashes);
        self.find_token(token, hashes, commit.tokens_from_ms)
    }

    /// The outcome of a prepare whose token is used already.
    pub(super) fn find_token_of_prepare(&self, part: &Part) -> Result<Option<StepOutcome>> {
        let shared = part.token.as_deref().filter(|_| !planted(Mutation::PrepareIgnoresToken));
        let Some(shared) = shared else { return Ok(None) };
        let hashes = part.remaining().iter().map(|action| action.write.key.hash());
        self.find_token(&shared.token, hashes, shared.from_ms)
    }

    /// The same for a request that has met a lock. A conflict must not hide the token of a prepare,
    /// because the home may lack it.
    pub(super) fn find_token_of_blocked(
        &self,
        request: &PartitionRequest,
    ) -> Result<Option<StepOutcome>> {
        if let PartitionRequest::Transaction(step) = request
            && let Step::Prepare(_, part) = &**step
        {
            return self.find_token_of_prepare(part);
        }
        Ok(None)
    }

    fn find_token(
        &self,
        token: &Token,
        hashes: impl Iterator<Item = u64>,
        from_ms: u64,
    ) -> Result<Option<StepOutcome>> {
        let mut last = None;
        for hash in hashes.filter(|hash| self.spec.owns(*hash)) {
            if last.replace(hash) != Some(hash)
                && let Some(known) =
                    self.live_token(&self.token_key(hash, token.text.clone()), from_ms)?
            {
                let is_same = known.fingerprint == token.fingerprint;
                return Ok(Some(if is_same {
                    StepOutcome::Replayed
                } else {
                    StepOutcome::TokenReused
                }));
            }
        }
        Ok(None)
    }

    /// Stores a token under a hash. Tokens before `from_ms` have expired.
    pub(super) fn store_token(
        &mut self,
        (hash, token): (u64, &Token),
        (wall_ms, from_ms): (u64, u64),
        read_units: Bytes,
        draft: &mut Draft,
    ) {
        let key = self.token_key(hash, token.text.clone());
        let record = TokenRecord { fingerprint: token.fingerprint, wall_ms };
        self.add_token(key, StoredToken { record, read_units }, from_ms, draft);
    }

    /// Stores a token or a fence under its engine key.
    pub(super) fn add_token(
        &mut self,
        key: Bytes,
        token: StoredToken,
        from_ms: u64,
        draft: &mut Draft,
    ) {
        let wall_ms = token.record.wall_ms;
        self.known.tokens.add(&key, wall_ms, from_ms);
        self.set_token(key, Some(token), draft);
        self.advance_token_bound(wall_ms, draft);
    }

    pub(super) fn token_key(&self, hash: u64, text: Bytes) -> Bytes {
        EngineKey::Token { table_id: self.spec.table_id, hash, text }.encode()
    }
}
