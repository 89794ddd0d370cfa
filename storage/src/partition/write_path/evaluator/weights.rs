//! Estimates the bytes of requests and outcomes, so that the host can bound its entries and its memory.

use super::calls;
use super::upkeep::EXPIRY_WEIGHT_BYTES;
use super::{PartitionEvaluator, PartitionOutcome, PartitionRequest, WriteError, WriteOutcome};
use crate::partition::transactions::StepOutcome;
use crate::partition::write_path::entry;

impl PartitionEvaluator {
    /// Estimates the bytes that the request adds to an entry. An update counts as the size of its
    /// item in the overlay, or as `UPDATE_WEIGHT_BYTES`. The real size may be larger by one item,
    /// and by up to `LOGGED_WRITE_BYTES_MAX` of old items for the change log.
    pub(super) fn request_weight(&self, request: &PartitionRequest) -> usize {
        match request {
            PartitionRequest::Write(write) => self.write_weight(write),
            PartitionRequest::Writes(writes) => {
                writes.iter().map(|write| self.write_weight(write)).sum()
            }
            PartitionRequest::Sums
            | PartitionRequest::Configure(_)
            | PartitionRequest::Trigger(_)
            | PartitionRequest::Split(..) => entry::HEADER_BYTES,
            PartitionRequest::Trim(trim) => entry::HEADER_BYTES * (1 + trim.entries.len()),
            PartitionRequest::Expire(items) => {
                items.iter().map(|due| EXPIRY_WEIGHT_BYTES + 3 * due.item.len()).sum()
            }
            PartitionRequest::Queue { items, .. } => {
                items.iter().map(|key| EXPIRY_WEIGHT_BYTES + key.len()).sum()
            }
            PartitionRequest::Merge(merge) => merge.weight(&self.spec),
            PartitionRequest::Forget { items, .. } => {
                items.iter().map(|key| entry::WRITE_BYTES + key.len()).sum()
            }
            PartitionRequest::Transaction(step) => self.step_weight(step),
            PartitionRequest::Archive(step) => self.archive_weight(step),
            PartitionRequest::Calls(step) => calls::step_weight(step),
            PartitionRequest::Identified(identified) => {
                self.request_weight(&identified.1) + calls::recorded_weight(identified.1.inner())
            }
            PartitionRequest::Metered(request) => self.request_weight(request),
        }
    }

    pub(super) fn outcome_weight(&self, outcome: &PartitionOutcome) -> usize {
        let bytes = |outcome: &WriteOutcome| {
            let item = match outcome {
                Ok(answer) => answer.attributes.as_ref(),
                Err(WriteError::Refused(error)) => error.item(),
                Err(WriteError::Moved { .. } | WriteError::NoRoom) => None,
            };
            item.map_or(0, |item| item.as_bytes().len())
        };
        match outcome {
            PartitionOutcome::Write(outcome) => bytes(outcome),
            PartitionOutcome::Writes(outcomes) => outcomes.iter().map(bytes).sum(),
            PartitionOutcome::Transaction(StepOutcome::Evaluated(part)) => {
                let items = part.results.iter().filter_map(|result| match result {
                    Ok(effect) => effect.item.as_ref(),
                    Err(error) => error.item(),
                });
                items.map(|item| item.as_bytes().len()).sum()
            }
            PartitionOutcome::Locked { request, .. } | PartitionOutcome::Held(request) => {
                self.request_weight(request)
            }
            PartitionOutcome::Merged(_)
            | PartitionOutcome::Transaction(_)
            | PartitionOutcome::Sums { .. }
            | PartitionOutcome::Closed(_)
            | PartitionOutcome::Split(_)
            | PartitionOutcome::Fenced(_)
            | PartitionOutcome::Gone
            | PartitionOutcome::Done => 0,
            PartitionOutcome::Metered(outcome, _) => self.outcome_weight(outcome),
        }
    }
}
