//! Passes a typed request to the handler that the table of operations names.

use futures::TryFutureExt as _;
use futures::future::{BoxFuture, ready};
use stator_model::{Answer, Error, ErrorKind, Request, Result};
use stator_server_data::context::CallContext;

use crate::parts::NodeParts;

impl NodeParts {
    /// Validates and serves a request that has entered.
    #[expect(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` has its arguments twice"
    )]
    pub fn serve<'a>(
        &'a self,
        request: &'a Request,
        cx: &'a CallContext,
    ) -> impl Future<Output = Result<Answer>> {
        async move {
            request.validate()?;
            let answer = match request {
                // The most frequent request needs no allocation.
                Request::GetItem(get) => self.service.get_item(get, cx).await.map(Answer::GetItem),
                #[cfg(feature = "server")]
                Request::BatchGetItem(batch) if cx.is_charged() => {
                    let answer =
                        stator_server_data::rate_limits::get_allowed(&self.service, batch, cx);
                    answer.await.map(Answer::BatchGetItem)
                }
                #[cfg(feature = "server")]
                Request::BatchWriteItem(batch) if cx.is_charged() => {
                    let answer =
                        stator_server_data::rate_limits::write_allowed(&self.service, batch, cx);
                    answer.await.map(Answer::BatchWriteItem)
                }
                _ => boxed(self, request, cx).await,
            };
            answer.map_err(|error| request.first_error(error))
        }
    }
}

macro_rules! dispatch {
    (
        typed { $(
            $(#[$doc:meta])* $name:ident -> $answer:ident $facts:tt {
                handler: $part:ident.$handler:ident $(($extra:expr))?,
                messages: $request:ident -> $response:ident,
                rpc: $rpc:tt, peer_id: $id:tt,
            }
        )* }
        others $others:tt
    ) => {
        /// Hides the types of the futures, so that crates which embed a node do not compile them
        /// again.
        #[inline(never)]
        fn boxed<'a>(
            node: &'a NodeParts,
            request: &'a Request,
            cx: &'a CallContext,
        ) -> BoxFuture<'a, Result<Answer>> {
            match request {
                $(Request::$name(it) => apart(|| {
                    let served = node.$part.$handler(it, $($extra,)? cx);
                    Box::pin(served.map_ok(|answer| Answer::$name(answer.into())))
                }),)*
                // The table has every variant, but `Request` is `non_exhaustive`.
                other => {
                    let what = format!("The operation {} is not supported here", other.operation());
                    Box::pin(ready(Err(Error::new(ErrorKind::UnknownOperation, what))))
                }
            }
        }
    };
}

stator_model::with_operations!(dispatch);

/// Creates a future in a stack frame of its own, so that a small one does not pay for the largest.
#[inline(never)]
fn apart<'a>(
    create: impl FnOnce() -> BoxFuture<'a, Result<Answer>>,
) -> BoxFuture<'a, Result<Answer>> {
    create()
}
