//! The consumed capacity in the messages of `stator.v1`.
//!
//! The typed requests and answers have no capacity fields, so the conversions skip them. The traits
//! here read and set these fields directly on the protobuf messages.

use std::hash::{Hash, Hasher};

use stator_model::api::{ConsumedCapacity, ReturnConsumedCapacity};
use stator_model::error::Result;

use crate::convert::unknown_value;
use crate::v1;

/// Marks a vector index among the global ones, because the released message cannot gain a field.
const VECTOR_PREFIX: &str = "vector-bytes:";

/// A request message. Requests that read or write items can ask for the consumed capacity.
pub trait CapacityRequest {
    /// Returns how much detail about the consumed capacity the request asks for.
    ///
    /// # Errors
    /// `ValidationException` if the value is unknown.
    fn capacity_level(&self) -> Result<ReturnConsumedCapacity> {
        Ok(ReturnConsumedCapacity::None)
    }

    /// Sets how much detail about the consumed capacity to ask for. Does nothing if the message has
    /// no such field.
    fn set_capacity_level(&mut self, _level: ReturnConsumedCapacity) {}
}

/// An answer message. Answers to reads and writes of items can report the consumed capacity.
pub trait CapacityResponse {
    /// Takes the consumed capacity out of the message, one entry per table. Empty if it was not
    /// requested.
    fn take_consumed_capacity(&mut self) -> Vec<ConsumedCapacity> {
        Vec::new()
    }

    /// Sets the consumed capacity. Does nothing if the message has no such field.
    fn set_consumed_capacity(&mut self, _consumed: Vec<ConsumedCapacity>) {}
}

macro_rules! requests {
    ($($request:ident)*) => { $(
        impl CapacityRequest for v1::$request {
            fn capacity_level(&self) -> Result<ReturnConsumedCapacity> {
                level_from_wire(self.return_consumed_capacity)
            }

            fn set_capacity_level(&mut self, level: ReturnConsumedCapacity) {
                self.return_consumed_capacity = level_to_wire(level).into();
            }
        }
    )* };
}

/// Implements `CapacityResponse` for answers that report the capacity of `one` table or of
/// `several`.
macro_rules! responses {
    (one: $($one:ident)*; several: $($several:ident)*;) => {
        $(impl CapacityResponse for v1::$one {
            fn take_consumed_capacity(&mut self) -> Vec<ConsumedCapacity> {
                self.consumed_capacity.take().into_iter().map(Into::into).collect()
            }

            fn set_consumed_capacity(&mut self, consumed: Vec<ConsumedCapacity>) {
                self.consumed_capacity = consumed.into_iter().next().map(Into::into);
            }
        })*
        $(impl CapacityResponse for v1::$several {
            fn take_consumed_capacity(&mut self) -> Vec<ConsumedCapacity> {
                std::mem::take(&mut self.consumed_capacity).into_iter().map(Into::into).collect()
            }

            fn set_consumed_capacity(&mut self, consumed: Vec<ConsumedCapacity>) {
                self.consumed_capacity = consumed.into_iter().map(Into::into).collect();
            }
        })*
    };
}

/// Declares the messages of operations that consume no capacity.
macro_rules! without_capacity {
    ($($request:ident $(=> $response:ident)?,)*) => { $(
        impl crate::capacity::CapacityRequest for v1::$request {}
        $(impl crate::capacity::CapacityResponse for v1::$response {})?
    )* };
}
pub(crate) use without_capacity;

requests! {
    PutItemRequest GetItemRequest UpdateItemRequest DeleteItemRequest QueryRequest ScanRequest BatchGetItemRequest BatchWriteItemRequest
    TransactGetItemsRequest TransactWriteItemsRequest
}

responses! {
    one: PutItemResponse GetItemResponse UpdateItemResponse DeleteItemResponse QueryResponse ScanResponse;
    several: BatchGetItemResponse BatchWriteItemResponse TransactGetItemsResponse TransactWriteItemsResponse;
}

const fn level_to_wire(level: ReturnConsumedCapacity) -> v1::ReturnConsumedCapacity {
    match level {
        // Send `None` as `Unspecified`, the default value, which protobuf does not encode.
        ReturnConsumedCapacity::None => v1::ReturnConsumedCapacity::Unspecified,
        ReturnConsumedCapacity::Total => v1::ReturnConsumedCapacity::Total,
        ReturnConsumedCapacity::Indexes => v1::ReturnConsumedCapacity::Indexes,
    }
}

fn level_from_wire(value: i32) -> Result<ReturnConsumedCapacity> {
    use v1::ReturnConsumedCapacity::{Indexes, None, Total, Unspecified};
    Ok(match v1::ReturnConsumedCapacity::try_from(value) {
        Ok(Unspecified | None) => ReturnConsumedCapacity::None,
        Ok(Total) => ReturnConsumedCapacity::Total,
        Ok(Indexes) => ReturnConsumedCapacity::Indexes,
        Err(_) => {
            return Err(unknown_value(value, "returnConsumedCapacity", "INDEXES, TOTAL, NONE"));
        }
    })
}

/// Answers derive `Eq` and `Hash`. A node computes the units from integers, so they are never NaN.
impl Eq for v1::ConsumedCapacity {}

impl Hash for v1::ConsumedCapacity {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.table_name.hash(state);
    }
}

impl From<ConsumedCapacity> for v1::ConsumedCapacity {
    fn from(mut consumed: ConsumedCapacity) -> Self {
        for (name, bytes) in consumed.vector_indexes {
            consumed.global_secondary_indexes.insert(format!("{VECTOR_PREFIX}{name}"), bytes);
        }
        Self {
            table_name: consumed.table_name,
            capacity_units: consumed.capacity_units,
            table: consumed.table,
            local_secondary_indexes: consumed.local_secondary_indexes,
            global_secondary_indexes: consumed.global_secondary_indexes,
        }
    }
}

impl From<v1::ConsumedCapacity> for ConsumedCapacity {
    fn from(message: v1::ConsumedCapacity) -> Self {
        let mut consumed = Self::total(message.table_name, message.capacity_units);
        consumed.table = message.table;
        consumed.local_secondary_indexes = message.local_secondary_indexes;
        for (name, amount) in message.global_secondary_indexes {
            if let Some(index) = name.strip_prefix(VECTOR_PREFIX) {
                consumed.vector_indexes.insert(index.to_owned(), amount);
            } else {
                consumed.global_secondary_indexes.insert(name, amount);
            }
        }
        consumed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_survives_a_round_trip() {
        use ReturnConsumedCapacity::{Indexes, None, Total};
        for level in [None, Total, Indexes] {
            let mut request = v1::GetItemRequest::default();
            request.set_capacity_level(level);
            assert_eq!(request.capacity_level(), Ok(level));
        }
        let unknown =
            v1::QueryRequest { return_consumed_capacity: 7, ..v1::QueryRequest::default() };
        let error = unknown.capacity_level().expect_err("an unknown value");
        assert!(error.message().contains("[INDEXES, TOTAL, NONE]"), "{error}");

        let mut consumed = ConsumedCapacity::total("music", 4.5);
        consumed.table = Some(1.0);
        consumed.local_secondary_indexes = [("by-year".to_owned(), 0.5)].into();
        consumed.global_secondary_indexes = [("by-album".to_owned(), 3.0)].into();
        consumed.vector_indexes = [("similar".to_owned(), 1024.0)].into();
        let message = v1::ConsumedCapacity::from(consumed.clone());
        assert!(
            message.global_secondary_indexes.contains_key("vector-bytes:similar"),
            "{message:?}"
        );
        let (one, all) =
            (vec![consumed.clone()], vec![consumed, ConsumedCapacity::total("b", 1.0)]);
        let mut response = v1::PutItemResponse::default();
        response.set_consumed_capacity(one.clone());
        assert_eq!(response.take_consumed_capacity(), one);
        assert_eq!(response, v1::PutItemResponse::default());
        let mut response = v1::BatchWriteItemResponse::default();
        response.set_consumed_capacity(all.clone());
        assert_eq!(response.take_consumed_capacity(), all);
    }
}
