//! The change log of a partition, and the streams that read it.

pub mod change;
pub mod change_log;
pub mod stream;
