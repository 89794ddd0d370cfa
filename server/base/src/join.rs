//! Runs futures concurrently with little machine code, for calls off the hot path.
//!
//! The `join_all` of `futures` compiles its queue of tasks again for each caller. This one shares a
//! single copy, and costs an allocation for each future. It uses loops, because adapters of
//! iterators would be compiled for each caller, too.

use futures::future::{BoxFuture, MaybeDone};

/// A future, and later its output.
type Slot<'a, T> = MaybeDone<BoxFuture<'a, T>>;
/// A slot without its type.
type Task<'a> = &'a mut (dyn Future<Output = ()> + Send + Unpin);

/// Waits for all futures, and returns their outputs in the same order.
pub fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item = impl Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut slots: Vec<Slot<'a, T>> = Vec::new();
    for future in futures {
        slots.push(MaybeDone::Future(Box::pin(future)));
    }
    Box::pin(collect_outputs(slots))
}

async fn collect_outputs<T: Send>(mut slots: Vec<Slot<'_, T>>) -> Vec<T> {
    let mut tasks: Vec<Task<'_>> = Vec::new();
    for slot in &mut slots {
        tasks.push(slot);
    }
    run_all(tasks).await;
    let mut outputs = Vec::new();
    for slot in slots {
        if let MaybeDone::Done(output) = slot {
            outputs.push(output);
        }
    }
    outputs
}

fn run_all(tasks: Vec<Task<'_>>) -> BoxFuture<'_, Vec<()>> {
    Box::pin(futures::future::join_all(tasks))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn futures_run_concurrently_and_keep_their_order() {
        // `futures` has another algorithm above 30.
        for count in [0, 3, 100] {
            let begun = Instant::now();
            let last_ends_first = (0..count).map(|number| async move {
                sleep(Duration::from_secs(count - number)).await;
                number
            });
            assert_eq!(super::join_all(last_ends_first).await, Vec::from_iter(0..count));
            assert_eq!(begun.elapsed().as_secs(), count);
        }
    }
}
