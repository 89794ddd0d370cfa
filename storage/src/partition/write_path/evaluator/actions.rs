//! Evaluates the actions of a transaction without writing, because an entry cannot be undone in
//! part (R42).

use bytes::Bytes;
use stator_model::EncodedItem;
use stator_model::error::Error as RequestError;
use stator_model::limits::TRANSACTION_BYTES_MAX;
use stator_model::write::Decision;

use super::PartitionEvaluator;
use super::item_changes::Cause;
use super::write::{OldItem, too_large_for_stream};
use crate::error::Result;
use crate::key::item_key;
use crate::machine::Draft;
use crate::mutation::{Mutation, planted};
use crate::partition::transactions::{Action, Effect, Intent, Part};

/// An item adds its key to an entry at most so many times, besides its entries in local indexes:
/// for itself, its lock, its tombstone, its collection, and twice for the expiry queue.
const KEYS_PER_ITEM: usize = 6;

/// The most bytes that go with each of these keys.
const BYTES_PER_KEY: usize = 64;

/// The error of a transaction that reads more than 4 MB.
#[must_use]
pub fn too_much_read() -> RequestError {
    RequestError::validation("Payload in response is too large.")
}

/// An action whose condition holds.
pub(super) struct Plan {
    /// The engine key of the item.
    pub(super) key: Bytes,
    pub(super) old: OldItem,
    pub(super) intent: Intent,
    /// The most bytes that locking the item, or writing it, adds to an entry.
    pub(super) bytes: usize,
}

impl PartitionEvaluator {
    /// Evaluates the next action of a part, and adds its result. Returns its plan unless it fails.
    pub(super) fn plan(&mut self, part: &mut Part) -> Result<Option<Plan>> {
        let Some(action) = part.remaining().first() else { return Ok(None) };
        self.usage = part.is_metered.then(Default::default);
        let planned = self.plan_action(action, part.returns_items);
        let usage = self.usage.take().unwrap_or_default();
        let (result, plan) = match planned? {
            Ok((effect, plan)) => {
                part.returned_bytes += plan.old.size.filter(|_| part.returns_items).unwrap_or(0);
                (Ok(Effect { usage, ..effect }), Some(plan))
            }
            Err(error) => {
                part.returned_bytes += error.item().map_or(0, |it| it.as_bytes().len() as u64);
                (Err(error), None)
            }
        };
        let is_full = part.returned_bytes > TRANSACTION_BYTES_MAX as u64;
        let result = match result {
            Ok(_) if is_full && part.returns_items => Err(too_much_read()),
            Err(error) if is_full => Err(error.with_item(None)),
            result => result,
        };
        let plan = plan.filter(|_| result.is_ok());
        part.results.push(result);
        Ok(plan)
    }

    fn plan_action(
        &mut self,
        Action { write, is_check }: &Action,
        returns_item: bool,
    ) -> Result<Result<(Effect, Plan), RequestError>> {
        let key = item_key(self.spec.table_id, &write.key);
        if let Err(error) = write.check_size_with_local_indexes(&self.spec.key_schema) {
            return Ok(Err(error));
        }
        if let Some(new) = write.leaves()
            && let Some(old) = self.cached_other_than(&key, new)
        {
            self.count_usage_of_sizes(&key, old.size, new)?;
            let (intent, bytes) =
                (Intent::Write(new.cloned()), self.written_bytes(&key, [None, new])?);
            return Ok(Ok((Effect::default(), Plan { key, old, intent, bytes })));
        }
        let found = self.find(&key)?;
        let version = match (&found.item, found.stamp) {
            (Some(_), Some(stamp)) => [0, stamp.time],
            _ if planted(Mutation::AbsentWithoutVersion) => [0, 0],
            _ => [self.term.unwrap_or_default(), self.deletions],
        };
        let old = found.into_old_item(&key)?;
        let decision = match is_check {
            true => write.evaluate_stored(&self.spec.key_schema, old.image.as_ref()),
            false => self.decide(write, old.image.as_ref()),
        };
        let intent = match decision {
            Err(error) => return Ok(Err(error)),
            Ok(Decision::ConditionFailed { item }) => {
                return Ok(Err(RequestError::conditional_check_failed(item)));
            }
            Ok(_) if *is_check => Intent::Check,
            Ok(Decision::Put { image, .. }) => Intent::Write(Some(image)),
            Ok(Decision::Delete { .. }) => Intent::Write(None),
            Ok(Decision::Unchanged { .. }) if self.state.settings.regions.is_none() => {
                Intent::Check
            }
            Ok(Decision::Unchanged { .. }) => Intent::Write(old.image.clone()),
        };
        let images = match &intent {
            Intent::Check => [old.image.as_ref(); 2],
            Intent::Write(new) => [old.image.as_ref(), new.as_ref()],
        };
        let item = old.image.clone().filter(|_| returns_item);
        let mut effect = Effect { item, version, ..Effect::default() };
        let mut bytes = KEYS_PER_ITEM * (key.len() + BYTES_PER_KEY);
        if intent != Intent::Check {
            if self.image_bytes(&key, images)? > self.image_budget_max {
                return Ok(Err(too_large_for_stream()));
            }
            bytes = self.written_bytes(&key, images)?;
        }
        if (write.return_item_collection_metrics || self.may_have_full_collections())
            && let Some(change) = self.collection_change(&key, images)?
        {
            if let Err((error, _)) = change.check() {
                return Ok(Err(error));
            }
            let is_reported = write.return_item_collection_metrics && !is_check;
            effect.metrics = is_reported.then(|| self.metrics(&write.key, change.after));
        }
        self.count_usage(&write.key, &key, images)?;
        Ok(Ok((effect, Plan { key, old, intent, bytes })))
    }

    /// The most bytes that a transaction adds to an entry when it replaces one image by another.
    pub(super) fn written_bytes(
        &self,
        key: &Bytes,
        images: [Option<&EncodedItem>; 2],
    ) -> Result<usize> {
        let new = images[1].map_or(0, |item| item.as_bytes().len());
        Ok(self.image_bytes(key, images)? + new + KEYS_PER_ITEM * (key.len() + BYTES_PER_KEY))
    }

    /// Writes an item of a transaction with its commit time. The item gets a fresh stamp (R38).
    pub(super) fn write_image(
        &mut self,
        key: Bytes,
        old: &OldItem,
        (image, time): (Option<EncodedItem>, u64),
        draft: &mut Draft,
    ) -> Result<()> {
        let images = [old.image.as_ref(), image.as_ref()];
        let (is_silent, settings) = (old.equals(image.as_ref()), &self.state.settings);
        let cause = match (is_silent, &settings.regions, &settings.archive) {
            (true, None, _) => return Ok(()),
            (true, Some(_), None) => Cause::Unchanged,
            _ => {
                let has_room = self.image_bytes(&key, images)? <= self.image_budget_max;
                Cause::Transaction { has_room, time, is_silent }
            }
        };
        self.change(key, old, image, cause, draft)
    }
}
