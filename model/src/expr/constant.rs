//! The values of a request's placeholders inside parsed expressions.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::codec::value_to_bytes;
use crate::value::AttributeValue;

/// A value, and its encoding once a condition has needed it. Clones share both.
#[derive(Clone, Debug)]
pub(super) struct Constant(Arc<(AttributeValue, OnceLock<Bytes>)>);

impl Constant {
    pub(super) fn new(value: AttributeValue) -> Self {
        Self(Arc::new((value, OnceLock::new())))
    }

    /// The value in canonical form.
    pub(super) fn encoded(&self) -> &[u8] {
        let (value, encoded) = &*self.0;
        encoded.get_or_init(|| value_to_bytes(value))
    }
}

impl Deref for Constant {
    type Target = AttributeValue;

    fn deref(&self) -> &AttributeValue {
        &self.0.0
    }
}

impl PartialEq for Constant {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}
