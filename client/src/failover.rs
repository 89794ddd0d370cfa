//! Moves requests to the next region when the current one stops answering (R84).
//!
//! | request | after a move |
//! |---|---|
//! | eventually consistent reads; puts and deletes that neither check nor return the old item | the next region |
//! | other requests for items | the first region, unless [`FailoverBuilder::allow_stale_items`] is set |
//! | table operations and streams | the first region |
//! | retries of a write that may have been applied | the region that may have applied it |
//!
//! The client never moves back by itself, because each move can hide its last writes. Once a write
//! has moved, the requests for items that stay in the first region could miss it. So they fail until
//! [`Failover::move_to`] names that region.

mod health;
#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _};
use stator_model::api::{RequestOptions, ReturnValues};
use stator_model::error::Retry;
use stator_model::sync::Mutex;
use stator_model::{ErrorKind, Request};
use stator_proto::operation::Effect;
use tokio::time::{Instant, timeout};

use self::health::Health;
use crate::client::CallSettings;
use crate::client::layer::{Answered, Layer};
use crate::planted::{Bug, is_planted};
use crate::{Client, Error, ModelError, Result};

/// How often a pending attempt reports that it has no answer, so that long timeouts delay no move.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// A client of several regions that share tables. See [the module](self).
///
/// ```
/// # fn example(eu: stator_client::Client, us: stator_client::Client) {
/// use stator_client::Failover;
///
/// let failover = Failover::builder("eu", eu).region("us", us).build();
/// let client = failover.client();
/// assert_eq!(failover.current_region(), "eu");
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Failover {
    client: Client,
    regions: Arc<Regions>,
}

impl Failover {
    /// Starts with the first region. Its client's timeout and retry policy apply to all regions.
    pub fn builder(name: impl Into<String>, client: Client) -> FailoverBuilder {
        FailoverBuilder {
            clients: vec![(name.into(), client)],
            delay: Duration::from_secs(5),
            allows_stale_items: false,
        }
    }

    /// The client that fails over.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The name of the region that receives the requests that may move.
    #[must_use]
    pub fn current_region(&self) -> &str {
        &self.regions.clients[self.regions.health.lock().current()].0
    }

    /// Moves to a region, for example back to the first one after it has caught up.
    ///
    /// # Errors
    /// `ValidationException` if no region has this name.
    pub fn move_to(&self, name: &str) -> Result<()> {
        let Some(region) = self.regions.clients.iter().position(|it| it.0 == name) else {
            let text = format!("Unknown region {name:?}: add it to the failover's builder");
            return Err(ModelError::validation(text).into());
        };
        self.regions.health.lock().move_to(region, Instant::now());
        Ok(())
    }
}

/// Builds a [`Failover`].
#[derive(Debug)]
#[must_use]
pub struct FailoverBuilder {
    clients: Vec<(String, Client)>,
    delay: Duration,
    allows_stale_items: bool,
}

impl FailoverBuilder {
    /// Adds the next region. Its client has that region's endpoints, access key and certificates.
    pub fn region(mut self, name: impl Into<String>, client: Client) -> Self {
        self.clients.push((name.into(), client));
        self
    }

    /// Sets how long a region must answer no request before the client moves. The default is 5 s.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.delay = delay;
        self
    }

    /// Sets whether strong reads, updates, conditions and transactions move, too. The next region
    /// may lack the last writes, and does not know the tokens of earlier transactions.
    pub fn allow_stale_items(mut self, allow: bool) -> Self {
        self.allows_stale_items = allow;
        self
    }

    /// Builds the failover.
    #[must_use]
    pub fn build(self) -> Failover {
        let Self { clients, delay, allows_stale_items } = self;
        let health = Mutex::new(Health::new(clients.len(), delay, Instant::now()));
        let regions = Arc::new(Regions { clients, allows_stale_items, health });
        Failover { client: regions.first().with_layer(Arc::<Regions>::clone(&regions)), regions }
    }
}

#[derive(Debug)]
struct Regions {
    /// Never empty.
    clients: Vec<(String, Client)>,
    allows_stale_items: bool,
    health: Mutex<Health>,
}

impl Layer for Regions {
    fn call(
        &self,
        request: Request,
        wanted: RequestOptions,
        settings: CallSettings,
    ) -> BoxFuture<'_, Result<Answered>> {
        let Some(is_tolerant) = tolerates_stale_items(&request) else {
            return Box::pin(self.first().attempts(request, wanted, settings));
        };
        Box::pin(self.send(request, wanted, settings, is_tolerant || self.allows_stale_items))
    }

    fn changes_regions(&self) -> bool {
        true
    }
}

impl Regions {
    fn first(&self) -> &Client {
        &self.clients[0].1
    }

    fn first_is_stale(&self) -> Error {
        let first = &self.clients[0].0;
        let text = format!(
            "This request needs the latest items, but writes have moved away from the region {first:?}: \
             call `move_to({first:?})` when it has caught up, or set `allow_stale_items`"
        );
        ModelError::new(ErrorKind::Unavailable, text).with_retry(Retry::Never).into()
    }

    /// Retries here and not in a region's client, because the outcome of each attempt counts.
    async fn send(
        &self,
        mut request: Request,
        mut wanted: RequestOptions,
        settings: CallSettings,
        may_move: bool,
    ) -> Result<Answered> {
        let is_write = Effect::of(&request) == Effect::Write;
        let mut attempts = self.first().begin_attempts(&mut request, &mut wanted, settings);
        let mut pinned = (!may_move).then_some(0);
        loop {
            let region = pinned.unwrap_or_else(|| self.health.lock().choose(is_write));
            let left = Some(attempts.time_left());
            let once = CallSettings { timeout: left, is_single_attempt: true, ..settings };
            let result = if !may_move && self.health.lock().has_moved_writes() {
                Err(self.first_is_stale())
            } else {
                self.attempt(region, request.clone(), wanted.clone(), once).await
            };
            let error = match result {
                Ok(answered) => return Ok(answered),
                Err(error) => error,
            };
            if is_write && error.is_uncertain() && !is_planted(Bug::MovesUncertainWrites) {
                // A nested failover could move the retry.
                if self.clients[region].1.changes_regions() {
                    return Err(error);
                }
                pinned = Some(region);
            }
            let id: Arc<str> = error.request_id().unwrap_or_default().into();
            let retried = attempts.retry(error.into_inner(), self.first().jitter()).await;
            retried.map_err(|error| Error::of_request(error, id))?;
            wanted.attempt = attempts.current();
        }
    }

    /// Sends one attempt, and records whether the region answers.
    async fn attempt(
        &self,
        region: usize,
        request: Request,
        wanted: RequestOptions,
        settings: CallSettings,
    ) -> Result<Answered> {
        let begun = Instant::now();
        let report_silence = || self.health.lock().report_silence(region, begun, Instant::now());
        let client = &self.clients[region].1;
        let mut pending = pin!(client.attempts(request, wanted, settings));
        let result = match pending.as_mut().now_or_never() {
            // A cache answers without waiting, and that says nothing about its region.
            Some(Ok(answered)) if client.has_layer() => return Ok(answered),
            Some(result) => result,
            None => loop {
                match timeout(REPORT_INTERVAL, pending.as_mut()).await {
                    Ok(result) => break result,
                    Err(_) => report_silence(),
                }
            },
        };
        if result.as_ref().is_err_and(|it| it.is_unavailable() || it.kind() == ErrorKind::Uncertain)
        {
            report_silence();
        } else {
            self.health.lock().report_answer(region, Instant::now());
        }
        result
    }
}

/// Whether a request is correct in a region that lacks the last writes. `None` if it never moves.
fn tolerates_stale_items(request: &Request) -> Option<bool> {
    Some(match request {
        Request::GetItem(it) => !it.consistent_read,
        Request::BatchGetItem(it) => it.request_items.values().all(|keys| !keys.consistent_read),
        // The default depends on the kind of the index, which only the database knows.
        Request::Query(it) => it.consistent_read == Some(false),
        Request::Scan(it) => it.consistent_read == Some(false),
        Request::PutItem(it) => {
            it.condition_expression.is_none() && it.return_values == ReturnValues::None
        }
        Request::DeleteItem(it) => {
            it.condition_expression.is_none() && it.return_values == ReturnValues::None
        }
        Request::BatchWriteItem(_) | Request::SearchVectors(_) => true,
        Request::UpdateItem(_) | Request::TransactWriteItems(_) | Request::TransactGetItems(_) => {
            false
        }
        _ => return None,
    })
}
