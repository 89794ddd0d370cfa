//! The parts of a browser's request that both the admin port and the console read: its origin
//! (`guard`) and its database (`choice`).

pub mod choice;
pub mod guard;
