//! Collects what concurrent futures want to send, so that it can be sent together.
//!
//! Only their first poll counts. A future that must wait before it sends, or that tries again,
//! sends alone. So no future waits for another one to become ready.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use tokio::task::LocalKey;

/// Polls `work` once, and returns what it has added to `list`. The list exists only meanwhile.
pub(crate) fn gather<T: 'static, F: Future>(
    list: &'static LocalKey<RefCell<Vec<T>>>,
    mut work: Pin<&mut F>,
) -> impl Future<Output = (Poll<F::Output>, Vec<T>)> {
    poll_fn(move |cx| {
        let poll = || (work.as_mut().poll(cx), list.with(RefCell::take));
        Poll::Ready(list.sync_scope(RefCell::default(), poll))
    })
}
