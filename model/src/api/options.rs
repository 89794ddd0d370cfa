//! Options that any request can take, and the details that they add to its answer.
//!
//! Programs build requests and answers with struct literals, so those types cannot gain fields. A
//! new parameter of an existing operation becomes a field here.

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
