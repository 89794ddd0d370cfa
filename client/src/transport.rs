//! How a client reaches a database: over gRPC, or by a call within the process.

use std::sync::Arc;
use std::time::Instant;

pub use futures::future::BoxFuture;
use stator_model::api::{AnswerDetails, ConsumedCapacity, RequestOptions, ReturnConsumedCapacity};
use stator_model::{Answer, Request, Result};

/// The options of one call.
#[derive(Clone, Debug)]
pub struct CallOptions {
    /// When the caller stops waiting. A request that was not started by then must not be started.
    pub deadline: Instant,
    /// The request's id in logs. It stays the same when the request is sent again.
    pub request_id: Arc<str>,
}

/// Sends requests to a database.
///
/// A transport must not retry requests that may have been applied. [`Client`](crate::Client)
/// decides about retries, from the error's [`applied`](stator_model::Error::applied) and
/// [`retry`](stator_model::Error::retry).
///
/// ```
/// use std::sync::Arc;
///
/// use stator_client::transport::BoxFuture;
/// use stator_client::{Answer, CallOptions, Client, ModelError, Request, Transport};
///
/// /// Logs every request, and lets another transport send it.
/// struct Logged(Arc<dyn Transport>);
///
/// impl Transport for Logged {
///     fn call<'a>(
///         &'a self,
///         request: &'a Request,
///         options: CallOptions,
///     ) -> BoxFuture<'a, Result<Answer, ModelError>> {
///         println!("{} as {}", request.operation(), options.request_id);
///         self.0.call(request, options)
///     }
/// }
///
/// # fn example(transport: Arc<dyn Transport>) -> Client {
/// Client::new(Logged(transport))
/// # }
/// ```
pub trait Transport: Send + Sync + 'static {
    /// Sends one request and waits for its answer until the deadline. The `Answer` variant must
    /// match the `Request` variant.
    fn call<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
    ) -> BoxFuture<'a, Result<Answer>>;

    /// Sends one request like [`call`](Transport::call), and also returns the capacity that it
    /// consumed, by table.
    ///
    /// The default implementation returns no capacity. New transports implement
    /// [`call_with`](Transport::call_with) instead.
    fn call_with_capacity<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
        _level: ReturnConsumedCapacity,
    ) -> BoxFuture<'a, Result<(Answer, Vec<ConsumedCapacity>)>> {
        let answer = self.call(request, options);
        Box::pin(async move { Ok((answer.await?, Vec::new())) })
    }

    /// Sends one request with [`RequestOptions`], and also returns the details that they ask for.
    /// [`Client`](crate::Client) sends every request by this method, so a transport that wraps
    /// another one should forward it. Otherwise the client does not repeat uncertain writes.
    ///
    /// The default implementation uses [`call_with_capacity`](Transport::call_with_capacity).
    fn call_with<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
        wanted: RequestOptions,
    ) -> BoxFuture<'a, Result<(Answer, AnswerDetails)>> {
        let answered = self.call_with_capacity(request, options, wanted.return_consumed_capacity);
        Box::pin(async move {
            let (answer, consumed) = answered.await?;
            Ok((answer, AnswerDetails::new().with_consumed_capacity(consumed)))
        })
    }
}

impl<T: Transport + ?Sized> Transport for Arc<T> {
    fn call<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
    ) -> BoxFuture<'a, Result<Answer>> {
        (**self).call(request, options)
    }

    fn call_with_capacity<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
        level: ReturnConsumedCapacity,
    ) -> BoxFuture<'a, Result<(Answer, Vec<ConsumedCapacity>)>> {
        (**self).call_with_capacity(request, options, level)
    }

    fn call_with<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
        wanted: RequestOptions,
    ) -> BoxFuture<'a, Result<(Answer, AnswerDetails)>> {
        (**self).call_with(request, options, wanted)
    }
}
