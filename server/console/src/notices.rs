//! Carries a message of success from a form to the next page.
//!
//! The node keeps the message, and the address has only its id. So a link, a bookmark or a reload
//! cannot report a change that has not just happened.

use std::collections::VecDeque;
use std::sync::Arc;

use maud::Markup;
use stator_model::sync::Mutex;
use stator_server_data::context::Identity;

/// A browser fetches its notice at once, so few are waiting.
const WAITING_MAX: usize = 64;

pub(super) struct Notice {
    pub(super) id: Arc<str>,
    /// Only this visitor sees the notice.
    pub(super) visitor: Identity,
    pub(super) text: Markup,
}

#[derive(Default)]
pub struct Notices(Mutex<VecDeque<Notice>>);

impl Notices {
    pub(super) fn add(&self, notice: Notice) {
        let mut waiting = self.0.lock();
        waiting.truncate(WAITING_MAX - 1);
        waiting.push_front(notice);
    }

    pub(super) fn take(&self, id: &str, visitor: &Identity) -> Option<Markup> {
        let mut waiting = self.0.lock();
        let at = waiting.iter().position(|it| *it.id == *id && it.visitor == *visitor)?;
        Some(waiting.remove(at)?.text)
    }
}
