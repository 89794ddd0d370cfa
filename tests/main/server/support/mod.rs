//! Helpers shared by the tests.

pub(crate) mod baseline;
pub(crate) mod engine;
pub(crate) mod raw_client;
