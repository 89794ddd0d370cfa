//! The parts that `stator bench` shares with the other commands.
//!
//! This crate is internal to the program `stator`. Its API can change in any release.
//!
//! # Map
//! - [`destination`], [`credentials`]: how a command reaches a database. [`record`]: the file that
//!   describes a cluster on this machine.
//! - [`number`]: numbers on the command line. [`stop`]: what stops a process.
//! - [`output`]: everything that is printed, and how failures become exit codes.
#![allow(missing_docs, reason = "the crate is internal")]

pub mod credentials;
pub mod destination;
pub mod number;
pub mod output;
pub mod record;
pub mod stop;

/// Generates the token of a transaction.
pub fn random_token() -> String {
    format!("{:016x}{:016x}", stator_machine::random(), stator_machine::random())
}
