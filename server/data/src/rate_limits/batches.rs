//! Serves the part of a batch that fits into the throughput of its tables, and returns the rest as
//! unprocessed.

use futures::future::BoxFuture;
use stator_model::Result;
use stator_model::api::{
    BatchGetItem, BatchGetItemAnswer, BatchWriteItem, BatchWriteItemAnswer, KeysAndAttributes,
};

use crate::context::CallContext;
use crate::serve::Service;

pub fn write_allowed<'a>(
    service: &'a Service,
    request: &'a BatchWriteItem,
    cx: &'a CallContext,
) -> BoxFuture<'a, Result<BatchWriteItemAnswer>> {
    Box::pin(async move {
        let (mut allowed, mut rest) = (request.clone(), Vec::new());
        allowed.request_items.retain(|name, writes| {
            rest.push((name.clone(), writes.split_off(cx.take_items(name, writes.len()))));
            !writes.is_empty()
        });
        let mut answer = service.batch_write_item(&allowed, cx).await?;
        for (name, writes) in rest.into_iter().filter(|(_, writes)| !writes.is_empty()) {
            answer.unprocessed_items.entry(name).or_default().extend(writes);
        }
        Ok(answer)
    })
}

pub fn get_allowed<'a>(
    service: &'a Service,
    request: &'a BatchGetItem,
    cx: &'a CallContext,
) -> BoxFuture<'a, Result<BatchGetItemAnswer>> {
    Box::pin(async move {
        let (mut allowed, mut rest) = (request.clone(), Vec::new());
        allowed.request_items.retain(|name, part| {
            rest.push((name.clone(), part.keys.split_off(cx.take_items(name, part.keys.len()))));
            !part.keys.is_empty()
        });
        let mut answer = service.batch_get_item(&allowed, cx).await?;
        for (name, keys) in rest.into_iter().filter(|(_, keys)| !keys.is_empty()) {
            let none =
                KeysAndAttributes { keys: Vec::new(), ..request.request_items[&name].clone() };
            answer.unprocessed_keys.entry(name).or_insert(none).keys.extend(keys);
        }
        Ok(answer)
    })
}
