//! Options that any request can take, and the details that they add to its answer.
//!
//! Programs build requests and answers with struct literals, so those types cannot gain fields. A
//! new parameter of an existing operation becomes a field here.

use std::sync::Arc;

use super::{ConsumedCapacity, ReturnConsumedCapacity};

/// The options of a request, beyond its own fields. An operation ignores those that do not apply.
///
/// ```
/// use stator_model::api::{RequestOptions, ReturnConsumedCapacity};
///
/// let options = RequestOptions::new().with_consumed_capacity(ReturnConsumedCapacity::Total);
/// assert_ne!(options, RequestOptions::default());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestOptions {
    /// How much the answer reports about the capacity that the request has consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
    /// The client sets this for its transport, if it may repeat the write.
    #[doc(hidden)]
    pub attempt: Option<WriteAttempt>,
}

/// An attempt of a write that its client may repeat after an unknown outcome.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteAttempt {
    /// The id of the call, which is also its request id.
    pub id: Arc<str>,
    /// The number for the node. It is 1 until an attempt that a node remembers may have been
    /// applied. `None` for a transaction, whose token identifies it.
    pub number: Option<u32>,
    /// How many attempts have failed, for any reason.
    pub failures: u32,
    /// Whether the client also repeats the write if the node remembers no calls.
    pub is_always_repeated: bool,
}

impl RequestOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Asks for [`AnswerDetails::consumed_capacity`].
    #[must_use]
    pub const fn with_consumed_capacity(mut self, level: ReturnConsumedCapacity) -> Self {
        self.return_consumed_capacity = level;
        self
    }
}

/// The parts of an answer that [`RequestOptions`] have asked for.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct AnswerDetails {
    /// The capacity that the request has consumed, by table.
    pub consumed_capacity: Vec<ConsumedCapacity>,
}

impl AnswerDetails {
    /// Returns empty details.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the consumed capacity.
    #[must_use]
    pub fn with_consumed_capacity(mut self, consumed: Vec<ConsumedCapacity>) -> Self {
        self.consumed_capacity = consumed;
        self
    }
}
