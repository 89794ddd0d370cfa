//! Malformed and abusive traffic from clients and peers.

pub(crate) mod calls;
pub(crate) mod peers;
mod snapshots;
mod unread_answers;
