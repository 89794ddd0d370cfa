//! Counts the requests that clients send to this node: their latencies (`history`), and a sample of
//! their keys (`sample`).

pub mod history;
pub mod sample;
