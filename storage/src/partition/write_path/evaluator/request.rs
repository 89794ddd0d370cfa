//! The requests to a partition's leader, and their outcomes.

use bytes::Bytes;
use stator_model::EncodedItem;
use stator_model::api::ItemCollectionMetrics;
use stator_model::capacity::Usage;
use stator_model::error::Error as RequestError;
use stator_model::key::Key;
use stator_model::write::{Action, PreparedWrite};

use super::archive::{ArchiveStep, Closed};
use super::merge::{Merge, Merged};
use super::split::{SplitOutcome, SplitStep};
use crate::partition::calls::{CallStep, CallTicket, Fence};
use crate::partition::change_log::Trim;
use crate::partition::expiry::Due;
use crate::partition::settings::TableSettings;
use crate::partition::split::SplitOrder;
use crate::partition::transactions::{Owner, Step, StepOutcome};
use crate::partition::trigger::TriggerStep;

/// A request to a partition's leader.
#[derive(Clone, Debug, PartialEq)]
pub enum PartitionRequest {
    /// One write.
    Write(PreparedWrite),
    /// Writes that do not depend on each other: those of one BatchWriteItem that belong to this
    /// partition. They share an entry.
    Writes(Vec<PreparedWrite>),
    /// Make every replica keep a view of the partition as of the same entry, so that they can be
    /// compared.
    Sums,
    /// Apply the table's settings, if they are newer than the current ones.
    Configure(TableSettings),
    /// Delete the oldest changes from the change log.
    Trim(Trim),
    /// Remove these items from the expiry queue, and delete those that have expired.
    Expire(Vec<Due>),
    /// Add existing items to the expiry queue, because expiry was enabled later.
    Queue {
        /// The version of the settings that enabled expiry.
        version: u64,
        /// The engine keys of the items to queue.
        items: Vec<Bytes>,
        /// Whether this is the last batch, after which all items are queued.
        are_last: bool,
    },
    /// Merge versions from another region.
    Merge(Merge),
    /// Delete tombstones, because no region can send an older version of these items any more.
    Forget {
        /// The engine keys of the deleted items.
        items: Vec<Bytes>,
        /// Only tombstones created at or before this hybrid time are deleted.
        until: u64,
    },
    /// A step of a transaction.
    Transaction(Box<Step>),
    /// A step of an upload or a restore.
    Archive(ArchiveStep),
    /// A step of a split.
    #[doc(hidden)]
    Split(SplitOrder, SplitStep),
    /// A step of a trigger.
    #[doc(hidden)]
    Trigger(TriggerStep),
    /// A step of a retry, or a change of the remembered calls.
    Calls(CallStep),
    /// Run the writes of the inner request as an attempt of a call.
    Identified(Box<(CallTicket, Self)>),
    /// Run the inner request, and report the capacity that it consumes.
    Metered(Box<Self>),
}

impl PartitionRequest {
    /// Makes the request's writes an attempt of a call, if there is a ticket.
    #[must_use]
    pub fn in_call(self, ticket: Option<CallTicket>) -> Self {
        match ticket {
            Some(ticket) => Self::Identified(Box::new((ticket, self))),
            None => self,
        }
    }

    /// Whether the request is an attempt of a call.
    pub(super) fn is_in_call(&self) -> bool {
        match self {
            Self::Metered(request) => request.is_in_call(),
            request => matches!(request, Self::Identified(_)),
        }
    }

    /// The request without its meter and its call.
    #[must_use]
    pub fn inner(&self) -> &Self {
        match self {
            Self::Metered(request) => request.inner(),
            Self::Identified(identified) => identified.1.inner(),
            request => request,
        }
    }

    /// Whether the request frees space, or helps to do so, so that a nearly full disk still accepts
    /// it. Deletes and expiry may write to the change log first, so they are refused if space
    /// `is_scarce`.
    #[must_use]
    pub fn makes_room(&self, is_scarce: bool) -> bool {
        match self.inner() {
            Self::Configure(_)
            | Self::Trim(_)
            | Self::Forget { .. }
            | Self::Trigger(_)
            | Self::Calls(CallStep::Forget(..)) => true,
            Self::Calls(CallStep::Inherit(page)) => !is_scarce || page.bytes() == 0,
            Self::Archive(step) => !matches!(step, ArchiveStep::Load { .. }),
            // A table is deleted only after its splits are cancelled.
            Self::Split(_, SplitStep::Cancel) => true,
            Self::Expire(_) | Self::Calls(CallStep::Fence(..)) => !is_scarce,
            Self::Transaction(step) => !step.adds_work(),
            Self::Write(write) => !is_scarce && matches!(write.action, Action::Delete),
            Self::Writes(writes) => {
                !is_scarce && writes.iter().all(|write| matches!(write.action, Action::Delete))
            }
            _ => false,
        }
    }

    /// If the request writes a single item: the size of the item that it puts, or else zero.
    #[must_use]
    pub fn single_write_bytes(&self) -> Option<usize> {
        match self.inner() {
            Self::Write(PreparedWrite { action: Action::Put(item), .. }) => {
                Some(item.as_bytes().len())
            }
            Self::Write(_) => Some(0),
            _ => None,
        }
    }

    /// The keys whose items the request reads or writes for a client or a feed.
    #[must_use]
    pub fn keys(&self) -> Vec<&Key> {
        match self.inner() {
            Self::Write(write) => vec![&write.key],
            Self::Writes(writes) => writes.iter().map(|write| &write.key).collect(),
            Self::Merge(merge) => merge.versions.iter().map(|it| &it.key).collect(),
            Self::Transaction(step) => step.actions().iter().map(|it| &it.write.key).collect(),
            _ => Vec::new(),
        }
    }

    /// Whether the request writes items for a client or another region.
    #[must_use]
    pub fn writes_items(&self) -> bool {
        match self.inner() {
            Self::Write(_) | Self::Writes(_) | Self::Merge(_) => true,
            Self::Archive(step) => matches!(step, ArchiveStep::Load { .. }),
            Self::Transaction(step) => step.writes_items(),
            _ => false,
        }
    }
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum PartitionOutcome {
    /// The outcome of one write.
    Write(WriteOutcome),
    /// The outcomes of several writes, in their order.
    Writes(Vec<WriteOutcome>),
    /// The outcome of a request for checksums.
    Sums {
        /// The index of the entry at which the replicas compute their checksums.
        index: u64,
    },
    /// The result of merging versions from another region.
    Merged(Merged),
    /// The outcome of a step of a transaction.
    Transaction(StepOutcome),
    /// The partition has closed a time.
    Closed(Closed),
    /// The request was not evaluated, because a transaction has locked one of its items.
    Locked {
        /// The request, which can be submitted again.
        request: Box<PartitionRequest>,
        /// The engine key of the item.
        key: Bytes,
        /// Who holds the lock.
        owner: Owner,
    },
    /// The request was not evaluated, because the partition is splitting or has split (R63).
    #[doc(hidden)]
    Held(Box<PartitionRequest>),
    /// The outcome of a step of a split.
    #[doc(hidden)]
    Split(SplitOutcome),
    /// The new fence of a retry. `None` if a later attempt has set one.
    Fenced(Option<Fence>),
    /// The writes of a call were not evaluated, because the table is being deleted (R96).
    Gone,
    /// The request was carried out.
    Done,
    /// The outcome of a metered request, and the capacity that it consumed.
    Metered(Box<Self>, Usage),
}

/// The outcome of a write.
pub type WriteOutcome = Result<WriteAnswer, WriteError>;

/// A write that succeeded. There may have been nothing to change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriteAnswer {
    /// The attributes that `return_values` has requested.
    pub attributes: Option<EncodedItem>,
    /// The new size of the item's collection, if it was requested and the table has local indexes.
    pub item_collection_metrics: Option<ItemCollectionMetrics>,
}

impl WriteAnswer {
    pub(super) const fn of(attributes: Option<EncodedItem>) -> Self {
        Self { attributes, item_collection_metrics: None }
    }
}

/// A write that failed.
#[derive(Clone, Debug, PartialEq)]
pub enum WriteError {
    /// The key is not in this partition's range. The caller has used an outdated route, and needs
    /// one that is newer than this generation.
    Moved {
        /// The version of the partition's hash range on this replica.
        generation: u64,
    },
    /// The entry has no room for the old and the new item, which the change log needs. If this is
    /// not the only write of its request, another entry may have room.
    NoRoom,
    /// An error to return to the client, for example a failed condition, or an expression that
    /// cannot be evaluated on the item.
    Refused(RequestError),
}

impl From<RequestError> for WriteError {
    fn from(error: RequestError) -> Self {
        Self::Refused(error)
    }
}
