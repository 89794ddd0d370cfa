//! Keeps the task of a connection from waking itself, except on a busy node: see
//! [`stator_model::arrivals`].

use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

/// On a busy node, moves the task behind the others that are ready. The node then receives many
/// requests, serves them, and sends their answers in three batches, so the code of each step stays in
/// the processor's caches. tokio's `yield_now` gains less, because it also polls for IO.
pub(super) async fn yield_if(mut is_busy: bool) {
    poll_fn(|cx| {
        if !std::mem::take(&mut is_busy) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Polls for the next result, and wakes the task only if one of the futures was woken.
pub(super) fn poll_next_quietly<F: Future>(
    futures: &mut FuturesUnordered<F>,
    cx: &mut Context<'_>,
) -> Poll<Option<F::Output>> {
    // The set wakes its task whenever it has polled all of its futures. The second poll finds them
    // asleep, unless one was woken meanwhile.
    match futures.poll_next_unpin(&mut Context::from_waker(Waker::noop())) {
        Poll::Pending => futures.poll_next_unpin(cx),
        ready => ready,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::task::Wake;

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicU64);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_the_answer_to_a_call_wakes_its_task() {
        let wakes = Arc::new(WakeCount::default());
        let waker = Waker::from(wakes.clone());
        let cx = &mut Context::from_waker(&waker);
        let (answer, call) = oneshot::channel();
        let mut calls = FuturesUnordered::from_iter([call]);
        assert!(poll_next_quietly(&mut calls, cx).is_pending());
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
        answer.send(7).expect("the call waits");
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        assert_eq!(poll_next_quietly(&mut calls, cx), Poll::Ready(Some(Ok(7))));
    }
}
