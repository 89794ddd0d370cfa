//! Gives the writes of a batch to the host at once, so that they share a turn and a sync.

use std::cell::RefCell;
use std::pin::pin;
use std::task::Poll;

use stator_replicas::{HostEvent, HostMailbox};

use super::local::RingOnDrop;
use crate::routing::gather;

tokio::task_local! {
    static EVENTS: RefCell<Vec<(HostMailbox, Vec<HostEvent>)>>;
}

/// Runs `work`, which submits writes concurrently. Those that it submits without waiting reach the
/// host together. If calls are nested, the outermost one collects the writes.
pub async fn in_one_turn<F: Future>(work: F) -> F::Output {
    let mut work = pin!(work);
    if is_collecting() {
        return work.await;
    }
    let (polled, mut hosts) = gather(&EVENTS, work.as_mut()).await;
    let mut rings = Vec::new();
    for (host, events) in &mut hosts {
        host.leave_all(std::mem::take(events));
        rings.push(RingOnDrop(host));
    }
    if !rings.is_empty() {
        // Requests that have arrived together share the turn, too. Unlike a single put, a batch
        // also yields on a quiet node: its items cost far more than the wake-up.
        tokio::task::yield_now().await;
    }
    drop(rings);
    match polled {
        Poll::Ready(output) => output,
        Poll::Pending => work.await,
    }
}

/// Whether [`in_one_turn`] collects events at this moment.
pub(super) fn is_collecting() -> bool {
    EVENTS.try_with(|_| ()).is_ok()
}

/// Keeps an event for [`in_one_turn`]. Check [`is_collecting`] first, or the event is dropped.
pub(super) fn collect(host: &HostMailbox, event: HostEvent) {
    let _ = EVENTS.try_with(|hosts| {
        let mut hosts = hosts.borrow_mut();
        match hosts.iter_mut().find(|(other, _)| other.is_same(host)) {
            Some((_, events)) => events.push(event),
            None => hosts.push((host.clone(), vec![event])),
        }
    });
}
