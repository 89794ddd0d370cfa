//! Tests of nodes that run in one process, with real sockets and files.
#![allow(clippy::disallowed_methods, reason = "the rule is for the library")]

mod api;
mod dynamodb;
mod faults;
mod hostile;
mod layers;
mod membership;
mod support;
mod tables;
