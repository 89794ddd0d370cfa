//! The settings of a new client.

use std::sync::Arc;
use std::time::Duration;

use super::{Client, Shared};
use crate::entropy::Entropy;
use crate::retry::RetryPolicy;
use crate::transport::Transport;

/// Builds a [`Client`].
#[must_use]
pub struct ClientBuilder {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) retry: RetryPolicy,
    pub(super) timeout: Duration,
}

impl ClientBuilder {
    /// Sets when requests are retried.
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.retry = policy;
        self
    }

    /// Sets the timeout of each call, which includes all attempts. The default is 5 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Builds the client.
    #[must_use]
    pub fn build(self) -> Client {
        let Self { transport, retry, timeout } = self;
        let shared = Shared { transport, layer: None, retry, timeout, entropy: Entropy::new() };
        Client { shared: Arc::new(shared) }
    }
}

impl std::fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientBuilder").finish_non_exhaustive()
    }
}
