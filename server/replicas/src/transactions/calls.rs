//! The calls between the nodes of a transaction, and their replies.

use std::sync::Arc;

use bytes::Bytes;
use stator_consensus::NodeId;
use stator_model::Error;
use stator_model::api::TransactAction;
use stator_model::error::Applied;
use stator_model::key::Key;
use stator_model::schema::KeySchema;
use stator_storage::partition::calls::{CallPage, CallTicket};
use stator_storage::partition::transactions::{
    Action, AttemptId, Effect, Fate, Owner, Part, Place, SharedToken, Token,
};

/// What a transaction does in one partition.
#[derive(Clone, Debug, PartialEq)]
pub enum Work {
    /// Writes and checks.
    Writes {
        actions: Arc<[TransactAction]>,
        /// The same actions, if this node has prepared them already. They are not sent to others.
        prepared: Option<Arc<[Action]>>,
        /// Whether the effects contain the consumed capacity.
        is_metered: bool,
        /// Whether the effects contain the sizes of item collections.
        with_collections: bool,
    },
    /// Reads the items with these encoded keys.
    Reads(Arc<[Bytes]>),
    /// Reads only the versions of these items.
    Versions(Arc<[Bytes]>),
}

impl Work {
    pub(super) fn count(&self) -> usize {
        match self {
            Self::Writes { actions, .. } => actions.len(),
            Self::Reads(keys) | Self::Versions(keys) => keys.len(),
        }
    }

    /// Whether a commit may change an item.
    pub(super) fn writes(&self) -> bool {
        let is_write = |action: &TransactAction| !matches!(action, TransactAction::Check(_));
        matches!(self, Self::Writes { actions, .. } if actions.iter().any(is_write))
    }

    pub(super) fn prepare(&self, schema: &KeySchema) -> Result<Part, Error> {
        match self {
            Self::Writes { actions, prepared, is_metered, with_collections } => {
                let prepare = |action| Action::prepare(action, schema, *with_collections);
                let actions = match prepared {
                    Some(prepared) => prepared.clone(),
                    None => actions.iter().map(prepare).collect::<Result<_, _>>()?,
                };
                Ok(Part { actions, is_metered: *is_metered, ..Part::default() })
            }
            Self::Reads(keys) | Self::Versions(keys) => {
                let keys = keys.iter().map(|key| Key::from_encoded(schema, key.clone()));
                let actions: Option<_> = keys.map(|key| key.map(Action::read)).collect();
                let mismatch =
                    || Error::validation("The provided key element does not match the schema");
                let returns_items = matches!(self, Self::Reads(_));
                Ok(Part {
                    actions: actions.ok_or_else(mismatch)?,
                    returns_items,
                    ..Part::default()
                })
            }
        }
    }
}

/// The items of a transaction that are in one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Share {
    /// The table and the hash of the first item.
    pub place: Place,
    /// The other hashes. A commit record names them all, so that it stays valid if the partition is
    /// split (R47).
    pub more_hashes: Vec<u64>,
    pub work: Work,
}

impl Share {
    pub(super) fn places(&self) -> impl Iterator<Item = Place> {
        let hashes = std::iter::once(&self.place.hash).chain(&self.more_hashes);
        hashes.map(|hash| Place { hash: *hash, ..self.place.clone() })
    }
}

/// A transaction, divided by partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Transaction {
    /// The share with the first item.
    pub home: Share,
    pub others: Vec<Share>,
    pub token: Option<Token>,
    /// Whether all partitions look the token up, and each table keeps it (R53). Nodes of format 8
    /// know a token only under the first item.
    pub is_token_shared: bool,
}

impl Transaction {
    pub(crate) const fn identity(&self, ticket: Option<CallTicket>) -> Identity<'_> {
        Identity { token: self.token.as_ref(), is_token_shared: self.is_token_shared, ticket }
    }

    /// Whether a share stores the token, because it is the first one of a further table.
    pub(super) fn keeps_token(&self, share: &Share) -> bool {
        let table_id = share.place.table_id;
        let is_first = || {
            let first = self.others.iter().find(|it| it.place.table_id == table_id);
            first.is_some_and(|first| std::ptr::eq(first, share))
        };
        self.is_token_shared && table_id != self.home.place.table_id && is_first()
    }
}

/// The means by which a commit recognizes the other copies of its request.
#[derive(Clone, Copy, Debug)]
pub struct Identity<'a> {
    pub token: Option<&'a Token>,
    /// As in [`Transaction`].
    pub is_token_shared: bool,
    /// The attempt of the client's call, if that has an id.
    pub ticket: Option<CallTicket>,
}

/// A call to the leader of a partition.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    /// Coordinate a transaction whose home this is.
    Run(Transaction),
    /// Evaluate the work. With an owner, also lock its items, unless an action fails. If the token
    /// has committed before, the reply is [`Verdict::Replayed`].
    Prepare(Option<Owner>, Work, Option<SharedToken>),
    /// Release the locks of an attempt. With a commit time, write their images.
    Finish(AttemptId, Option<u64>),
    /// Tell what has become of an attempt whose home this is.
    Ask(AttemptId),
    /// Commit nothing more, and finish what is committed, because the table is being deleted.
    Close,
    /// Return a page of the calls that a closed partition remembers, from this engine key on.
    ReadCalls(Bytes),
    /// Remember these calls of the table that this one has replaced.
    InheritCalls(Box<CallPage>),
}

/// The result of each action of a share. An error cancels the transaction.
pub type Results = Vec<Result<Effect, Error>>;

/// How a transaction has ended.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// The results of each share, the home's first. The transaction has committed unless one is an
    /// error.
    Evaluated(Vec<Results>),
    /// The transaction with this token, or of this call, had committed before.
    Replayed,
}

/// The reply to a [`Call`].
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Verdict(Verdict),
    /// The results, and the commit time of the prepare.
    Prepared(Results, u64),
    Finished,
    Fate(Fate),
    /// Whether nothing is left to finish, so that the replicas may be removed.
    Closed(bool),
    /// A page of calls, and the key of the next one.
    Calls(Box<CallPage>, Option<Bytes>),
}

/// Why a call or a request has no answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Failure {
    /// The replica does not lead or has split, and nothing remains of the call. It may know the leader.
    NotHere(Option<NodeId>),
    /// A table is deleted or being deleted, or has other partitions. Nothing was written.
    Gone,
    /// The error says whether the call may have had an effect.
    Error(Error),
}

impl Failure {
    pub(crate) fn unexpected() -> Self {
        Self::Error(Error::uncertain("the answer belongs to another step of a transaction"))
    }

    /// Whether the call may have had an effect.
    #[must_use]
    pub fn is_uncertain(&self) -> bool {
        matches!(self, Self::Error(error) if error.applied() == Applied::Unknown)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}
