//! Decides how an attempt of a write is sent to a node, so that the client may repeat it.

use std::sync::Arc;
use std::time::Duration;

use stator_model::api::WriteAttempt;
use stator_model::error::{Applied, Cause, Error};
use stator_proto::metadata::{ATTEMPT, REQUEST_ID, request_id_value};
use tokio::time::Instant;
use tonic::metadata::{MetadataMap, MetadataValue};

use super::Unreachable;
use super::nodes::{Node, Nodes};

/// The number of failed attempts up to which the patience with a node grows.
const FAILURES_COUNTED_MAX: u32 = 7;

/// How one request is sent to one node. The default is for a request that is not repeated.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Plan<'a> {
    /// The id of the call and the number of the attempt, if the node remembers them.
    remembered: Option<(&'a Arc<str>, u32)>,
    /// How long the node may be silent before the attempt is abandoned.
    pub(super) patience: Option<Duration>,
}

impl<'a> Plan<'a> {
    /// Makes sure that the node runs, and plans an attempt for it.
    ///
    /// # Errors
    /// The node does not answer, or could apply the write a second time.
    pub(super) async fn new(
        nodes: &Nodes,
        node: &Node,
        attempt: Option<&'a WriteAttempt>,
        deadline: Option<Instant>,
    ) -> Result<Self, Unreachable> {
        let remembers = node.remembers_calls(deadline).await?;
        let Some(attempt) = attempt else { return Ok(Self::default()) };
        if !remembers && attempt.number.is_some_and(|number| number > 1) {
            return Err(Unreachable::because("the node does not recognize retries"));
        }
        let remembered = attempt.number.filter(|_| remembers).map(|number| (&attempt.id, number));
        let is_repeated = remembered.is_some() || attempt.is_always_repeated;
        // The patience grows, so that an attempt succeeds even if all nodes answer slowly.
        let factor = 2 * (1 + attempt.failures.min(FAILURES_COUNTED_MAX));
        let patience = (is_repeated && nodes.has_several()).then(|| nodes.timeout() * factor);
        Ok(Self { remembered, patience })
    }

    /// Whether an earlier attempt may have been applied. Lanes carry no such retry.
    pub(super) fn is_retry(self) -> bool {
        self.remembered.is_some_and(|(_, number)| number > 1)
    }

    /// Names the attempt in the metadata of its call.
    pub(super) fn add_to(self, metadata: &mut MetadataMap) {
        let Some((id, number)) = self.remembered else { return };
        metadata.insert(ATTEMPT, MetadataValue::from(number));
        if let Some(id) = request_id_value(id) {
            metadata.insert(REQUEST_ID, id);
        }
    }

    /// Marks an uncertain error as one after which the client may repeat the write.
    pub(super) fn mark(self, error: Error) -> Error {
        match self.remembered {
            Some((id, _)) if error.applied() == Applied::Unknown => {
                error.with_cause(Cause::RememberedCall { id: Arc::clone(id) })
            }
            _ => error,
        }
    }
}
