//! Clients that wrap other clients: the cache and the failover.

use std::sync::Arc;

use futures::future::BoxFuture;
use stator_model::api::{AnswerDetails, RequestOptions};
use stator_model::{Answer, Request};

use super::{CallSettings, Client, Shared};
use crate::entropy::Entropy;
use crate::error::Result;

pub(crate) type Answered = (Answer, AnswerDetails);

/// Handles whole calls. A transport sees only single attempts.
pub(crate) trait Layer: Send + Sync + 'static {
    fn call(
        &self,
        request: Request,
        wanted: RequestOptions,
        settings: CallSettings,
    ) -> BoxFuture<'_, Result<Answered>>;

    fn changes_regions(&self) -> bool {
        false
    }
}

impl Client {
    /// Returns a client with the same settings, which passes all calls to `layer`.
    pub(crate) fn with_layer(&self, layer: Arc<dyn Layer>) -> Self {
        let shared = Shared {
            transport: Arc::clone(&self.shared.transport),
            layer: Some(layer),
            retry: self.shared.retry.clone(),
            timeout: self.shared.timeout,
            entropy: Entropy::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    pub(crate) fn has_layer(&self) -> bool {
        self.shared.layer.is_some()
    }

    pub(crate) fn changes_regions(&self) -> bool {
        self.shared.layer.as_ref().is_some_and(|layer| layer.changes_regions())
    }
}
