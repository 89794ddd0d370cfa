//! Passes a typed request to the handler that the table of operations names.

use stator_model::{Answer, Request, Result};
use stator_server_control::parts::NodeParts;
use stator_server_data::context::CallContext;
use stator_server_data::serve::dispatch::Answering;

/// Validates and serves a request that has entered.
#[expect(clippy::manual_async_fn, reason = "the future of an `async fn` has its arguments twice")]
pub fn serve<'a>(
    node: &'a NodeParts,
    request: &'a Request,
    cx: &'a CallContext,
) -> impl Future<Output = Result<Answer>> {
    async move {
        request.validate()?;
        let answer = match request {
            // The most frequent request needs no allocation.
            Request::GetItem(get) => node.service.get_item(get, cx).await.map(Answer::GetItem),
            #[cfg(feature = "server")]
            Request::BatchGetItem(batch) if cx.is_charged() => {
                let answer = stator_server_data::rate_limits::get_allowed(&node.service, batch, cx);
                answer.await.map(Answer::BatchGetItem)
            }
            #[cfg(feature = "server")]
            Request::BatchWriteItem(batch) if cx.is_charged() => {
                let answer =
                    stator_server_data::rate_limits::write_allowed(&node.service, batch, cx);
                answer.await.map(Answer::BatchWriteItem)
            }
            _ => boxed(node, request, cx).await,
        };
        answer.map_err(|error| request.first_error(error))
    }
}

fn boxed<'a>(node: &'a NodeParts, request: &'a Request, cx: &'a CallContext) -> Answering<'a> {
    node.service.dispatch(request, cx).unwrap_or_else(|| node.dispatch_to_feature(request, cx))
}
