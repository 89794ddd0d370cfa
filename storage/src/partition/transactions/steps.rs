//! The steps of a transaction that a partition's leader evaluates, and their outcomes.

use std::sync::Arc;

use bytes::Bytes;
use stator_model::api::{ItemCollectionMetrics, ReturnValues, TransactAction};
use stator_model::capacity::Usage;
use stator_model::key::Key;
use stator_model::schema::KeySchema;
use stator_model::write::{self, PreparedWrite};
use stator_model::{EncodedItem, Error};

use super::records::{AttemptId, Owner, Place};
use crate::partition::calls::CallTicket;

/// What a transaction does with one item.
#[derive(Clone, Debug, PartialEq)]
pub struct Action {
    /// The item's key, the condition, and the change.
    pub write: PreparedWrite,
    /// Whether only the condition counts.
    pub is_check: bool,
}

impl Action {
    /// Prepares an action of a request for its table.
    ///
    /// # Errors
    /// Those of [`TransactAction::prepare`].
    pub fn prepare(
        action: &TransactAction,
        schema: &KeySchema,
        with_collections: bool,
    ) -> Result<Self, Error> {
        let mut write = action.prepare(schema)?;
        write.return_item_collection_metrics = with_collections;
        Ok(Self { write, is_check: matches!(action, TransactAction::Check(_)) })
    }

    /// The action of a transaction that reads.
    #[must_use]
    pub const fn read(key: Key) -> Self {
        let write = PreparedWrite {
            key,
            action: write::Action::Update(None),
            condition: None,
            return_values: ReturnValues::None,
            return_old_on_condition_failure: false,
            return_item_collection_metrics: false,
        };
        Self { write, is_check: true }
    }
}

/// The result of an action whose condition holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effect {
    /// The capacity that the single write would consume, if the part is metered.
    pub usage: Usage,
    /// The size of the item's collection, if the action asks for it.
    pub metrics: Option<ItemCollectionMetrics>,
    /// The item before the action, if it exists and the part returns items.
    pub item: Option<EncodedItem>,
    /// Differs from its earlier value if the item was written since, even if it was absent both
    /// times (R44).
    pub version: [u64; 2],
}

/// The actions of a transaction in one partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Part {
    /// The actions. No two have the same key.
    pub actions: Arc<[Action]>,
    /// The results of the first actions. A step adds more.
    pub results: Vec<Result<Effect, Error>>,
    /// Whether effects contain the consumed capacity.
    pub is_metered: bool,
    /// Whether effects contain the items.
    pub returns_items: bool,
    /// The size of the items in the results. Beyond 4 MB a read fails, and errors lose their items.
    pub returned_bytes: u64,
    /// The wall time that the nodes agree on, in milliseconds. Commit times follow it.
    pub agreed_ms: Option<u64>,
    /// The highest commit time of the transaction's steps so far.
    pub time: u64,
    /// The token that a prepare looks up. Boxed, because every outcome has the size of a part.
    pub token: Option<Box<SharedToken>>,
}

impl Part {
    /// The actions that have no result yet.
    #[must_use]
    pub fn remaining(&self) -> &[Action] {
        self.actions.get(self.results.len()..).unwrap_or_default()
    }

    /// Ends the part because of a conflict about the keys that `is_locked` selects, if any.
    /// It asks once for each key, because another thread may change the answer.
    pub fn give_way(&mut self, is_locked: impl Fn(&Key) -> bool) {
        let mut locked =
            self.actions.iter().skip(self.results.len()).map(|it| is_locked(&it.write.key));
        let Some(free) = locked.position(|is_locked| is_locked) else { return };
        let all = std::iter::repeat_n(false, free).chain([true]).chain(locked);
        self.results.extend(all.map(|is_locked| match is_locked {
            true => Err(Error::transaction_conflict()),
            false => Ok(Effect::default()),
        }));
    }

    /// Whether an action has failed, so that the transaction is cancelled.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.results.iter().any(Result::is_err)
    }
}

/// The token of a request, with which a retry is recognized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The client's text.
    pub text: Bytes,
    /// The hash of the request.
    pub fingerprint: u128,
}

/// The token of a transaction, as its prepares carry it (R53).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedToken {
    /// The token, which the prepare looks up under the hash of each item.
    pub token: Token,
    /// Tokens from before this wall time have expired.
    pub from_ms: u64,
    /// Whether the partition stores the token too, with the first item, if the attempt commits.
    pub is_kept: bool,
}

/// The last step of an attempt, at its home.
#[derive(Clone, Debug, PartialEq)]
pub struct Commit {
    /// The attempt, which must still run (R48), or [`AttemptId::one_step`].
    pub attempt: AttemptId,
    /// The token, which is looked up first.
    pub token: Option<Token>,
    /// Whether the token is looked up under the hash of each item, and not only under the attempt's.
    pub is_token_shared: bool,
    /// Tokens from before this wall time have expired.
    pub tokens_from_ms: u64,
    /// The attempt of the client's call. Its fence and its record belong to the first item.
    pub ticket: Option<CallTicket>,
    /// Whether all prepares have succeeded. If not, only the token and the fence are looked up.
    pub is_prepared: bool,
    /// Where the attempt has locked items to write them, or to leave its token.
    pub places: Vec<Place>,
    /// The home's own actions.
    pub part: Part,
}

impl Commit {
    /// The commit of these actions, without a token, a call or locks.
    #[must_use]
    pub const fn new(attempt: AttemptId, part: Part) -> Self {
        Self {
            attempt,
            token: None,
            is_token_shared: false,
            tokens_from_ms: 0,
            ticket: None,
            is_prepared: true,
            places: Vec::new(),
            part,
        }
    }
}

/// A request of a transaction to a partition's leader.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Evaluate as many actions as fit into an entry. If none has failed, lock their items for the
    /// owner. Without an owner, nothing is written.
    Prepare(Option<Owner>, Part),
    /// Evaluate the home's actions. If none fails, write them, the commit record and the token in
    /// one entry.
    Commit(Commit),
    /// Release as many locks of an attempt as fit into an entry. With a commit time, write their
    /// images.
    Finish(AttemptId, Option<u64>),
    /// Tell what has become of an attempt of this home.
    Ask(AttemptId),
    /// Delete the commit records of finished attempts, and those of these tokens that are older
    /// than the wall time.
    Forget(Vec<Bytes>, u64),
    /// Commit nothing from now on, because the table is being deleted (R54).
    Close,
}

impl Step {
    /// The actions that the step evaluates.
    #[must_use]
    pub fn actions(&self) -> &[Action] {
        match self {
            Self::Prepare(_, part) | Self::Commit(Commit { is_prepared: true, part, .. }) => {
                part.remaining()
            }
            Self::Commit(_) | Self::Finish(..) | Self::Ask(_) | Self::Forget(..) | Self::Close => {
                &[]
            }
        }
    }

    /// Whether the step certainly writes nothing, so that it needs no room in the log.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        matches!(self, Self::Ask(_) | Self::Prepare(..) | Self::Commit(_)) && !self.adds_work()
    }

    /// Whether the step changes items, now or when its transaction is finished.
    #[must_use]
    pub fn writes_items(&self) -> bool {
        self.adds_work() && self.actions().iter().any(|action| !action.is_check)
    }

    /// Whether the step can lock or write more items. Other steps are never refused for a full disk
    /// or a lagging index (R45, R52).
    #[must_use]
    pub fn adds_work(&self) -> bool {
        match self {
            Self::Prepare(owner, _) => owner.is_some(),
            Self::Commit(Commit { is_prepared, token, places, part, .. }) => {
                let writes = || part.actions.iter().any(|action| !action.is_check);
                *is_prepared && (token.is_some() || !places.is_empty() || writes())
            }
            Self::Finish(..) | Self::Ask(_) | Self::Forget(..) | Self::Close => false,
        }
    }
}

/// What has become of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The attempt may still commit.
    Running,
    /// The attempt has committed at this time.
    Committed(u64),
    /// The attempt will never commit, or has no writes left to finish.
    Aborted,
}

/// The outcome of a [`Step`].
#[derive(Clone, Debug, PartialEq)]
pub enum StepOutcome {
    /// The part with more results. After a commit it has all of them, and the transaction has
    /// committed unless one is an error.
    Evaluated(Part),
    /// The home's writes do not fit into one entry. Nothing was done: prepare them first (R42).
    TooLarge,
    /// The transaction with this token has committed before.
    Replayed,
    /// The token belongs to another request.
    TokenReused,
    /// A later attempt of the call has set its fence. Nothing was done.
    Overtaken,
    /// The commit was not tried, because a prepare has failed or the attempt does not run.
    NotCommitted,
    /// The partition does not have one of the items, or is closed. Nothing was done.
    Moved,
    /// The partition holds too many locks. Nothing was done.
    Crowded,
    /// The answer to [`Step::Ask`].
    Fate(Fate),
    /// Whether nothing is left to do: no lock after `Finish`, no commit record after `Close`.
    Done(bool),
}
