//! Serves the requests that statements become.
//!
//! A filter on a secondary index follows DynamoDB's rules here, which differ from the typed API's.
//! So DynamoDB's Query and Scan also come here if they have such a filter.

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use stator_model::{Answer, Error, Request, Result};

use crate::context::CallContext;
use crate::serve::Service;

/// Serves requests for items. `stator local` has an implementation that injects faults.
pub trait ItemServer: Sync {
    fn serve_items<'a>(
        &'a self,
        request: &'a Request,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Answer>>;
}

impl ItemServer for Service {
    fn serve_items<'a>(
        &'a self,
        request: &'a Request,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(serve(self, request, cx))
    }
}

pub const fn filters_index(request: &Request) -> bool {
    match request {
        Request::Scan(it) => it.index_name.is_some() && it.filter_expression.is_some(),
        Request::Query(it) => it.index_name.is_some() && it.filter_expression.is_some(),
        _ => false,
    }
}

/// Validates and serves a request for items.
pub async fn serve(service: &Service, request: &Request, cx: &CallContext) -> Result<Answer> {
    let filtered = filters_index(request).then_some(request);
    if let Some(Request::Scan(scan)) = filtered
        && let Ok(table) = service.records.table(&scan.table_name, cx).await
        && let Some(scan) = scan.with_index_filter(table.schema())
    {
        return scan.filter(dispatch(service, &scan.unfiltered, cx).await?);
    }
    let answer = dispatch(service, request, cx).await?;
    if let Some(Request::Query(query)) = filtered {
        // Every other error of a query takes precedence, so this check comes after running it.
        let table = service.records.table(&query.table_name, cx).await?;
        query.check_index_filter(table.schema(), &table.global_indexes())?;
    }
    Ok(answer)
}

async fn dispatch(service: &Service, request: &Request, cx: &CallContext) -> Result<Answer> {
    request.validate()?;
    let answer = match request {
        Request::GetItem(it) => service.get_item(it, cx).map_ok(Answer::GetItem).boxed(),
        Request::Query(it) => service.query(it, cx).map_ok(Answer::Query).boxed(),
        Request::Scan(it) => service.scan(it, cx).map_ok(Answer::Scan).boxed(),
        Request::PutItem(it) => service.write(it, cx).map_ok(Answer::PutItem).boxed(),
        Request::UpdateItem(it) => service.write(it, cx).map_ok(Answer::UpdateItem).boxed(),
        Request::DeleteItem(it) => service.write(it, cx).map_ok(Answer::DeleteItem).boxed(),
        Request::TransactGetItems(it) => {
            service.transact_get_items(it, cx).map_ok(Answer::TransactGetItems).boxed()
        }
        Request::TransactWriteItems(it) => {
            service.transact_write_items(it, cx).map_ok(Answer::TransactWriteItems).boxed()
        }
        other => return Err(unexpected(other)),
    };
    answer.await.map_err(|error| request.first_error(error))
}

pub(super) fn unexpected(request: &Request) -> Error {
    Error::internal(format!("A statement has become a request of {}", request.operation()))
}
