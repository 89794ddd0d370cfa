//! The load phase, in which a few clients write all records in batches.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use stator_cli_base::output::{Failure, counted};
use stator_model::backoff::Backoff;
use tokio::task::JoinSet;

use super::options::Settings;
use super::records::{Layout, Values};
use super::rng::Rng;
use super::shop::{self, OrderKey};
use super::target::{Caller, OperationError, Success, Target};
use super::workload::Operation;

/// The number of concurrent clients.
const LOADERS: usize = 32;
/// The maximum number of records in a batch, as in DynamoDB's BatchWriteItem.
const BATCH_RECORDS_MAX: u64 = 25;
/// The maximum size of the values in a batch, in bytes. etcd accepts requests of up to 1.5 MiB.
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// The maximum number of attempts to send a batch. Writing it twice is harmless, because there are
/// no other writers.
const ATTEMPTS_MAX: u32 = 8;

/// The result of the load phase.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loaded {
    pub(super) records: u64,
    pub(super) seconds: f64,
}

/// The state that the clients share.
struct Shared {
    records: u64,
    batch_records: u64,
    layout: Layout,
    is_shop: bool,
    values: Values,
    seed: u64,
    started: AtomicU64,
    done: AtomicU64,
}

/// Writes all records.
pub(super) async fn load(
    target: &Target,
    settings: &Settings,
    values: &Values,
    progress: &ProgressBar,
) -> Result<Loaded, Failure> {
    let batch_bytes = BATCH_BYTES_MAX / u64::from(settings.value_bytes);
    let shared = Arc::new(Shared {
        records: settings.records,
        batch_records: batch_bytes.clamp(1, BATCH_RECORDS_MAX),
        layout: settings.layout(),
        is_shop: settings.workload.is_shop(),
        values: values.clone(),
        seed: settings.seed,
        started: AtomicU64::new(0),
        done: AtomicU64::new(0),
    });
    let start = Instant::now();
    let mut loaders = JoinSet::new();
    for number in 0..LOADERS {
        loaders.spawn(put_batches(target.caller(number), shared.clone(), number as u64));
    }
    let mut tick = tokio::time::interval(Duration::from_millis(500));
    loop {
        tokio::select! {
            ended = loaders.join_next() => match ended {
                None => break,
                Some(Ok(Ok(()))) => {}
                Some(Ok(Err(OperationError { kind, text }))) => {
                    return Err(Failure::refused(format!("loading failed: {kind}: {text}")));
                }
                Some(Err(error)) => return Err(Failure::refused(error)),
            },
            _ = tick.tick() => {
                let done = shared.done.load(Ordering::Relaxed);
                progress.set_message(format!("loading: {done} of {}", counted(shared.records, "record")));
            }
        }
    }
    Ok(Loaded { records: settings.records, seconds: start.elapsed().as_secs_f64() })
}

async fn put_batches(
    mut caller: Caller,
    shared: Arc<Shared>,
    number: u64,
) -> Result<(), OperationError> {
    // Invert the seed, so that loading and measuring use different random numbers.
    let mut rng = Rng::new(!shared.seed, number);
    loop {
        let first = shared.started.fetch_add(shared.batch_records, Ordering::Relaxed);
        if first >= shared.records {
            return Ok(());
        }
        let records = first..(first + shared.batch_records).min(shared.records);
        let count = records.end - records.start;
        let (mut attempt, mut backoff) =
            (1, Backoff::new(Duration::from_millis(100), Duration::MAX));
        while let Err(failed) = put_batch(&mut caller, &shared, records.clone(), &mut rng).await {
            if attempt == ATTEMPTS_MAX {
                return Err(failed);
            }
            tokio::time::sleep(backoff.next_pause()).await;
            attempt += 1;
        }
        shared.done.fetch_add(count, Ordering::Relaxed);
        // Let other tasks run, because calls to some targets never yield.
        tokio::task::consume_budget().await;
    }
}

async fn put_batch(
    caller: &mut Caller,
    shared: &Shared,
    records: Range<u64>,
    rng: &mut Rng,
) -> Result<(), OperationError> {
    if shared.is_shop {
        let batch = shop::Request::batch_put(records.map(OrderKey), &shared.values, rng);
        return caller.perform(Operation::Shop(batch)).await.map(|_| ());
    }
    let batch = records.map(|it| (shared.layout.key(it), shared.values.next(rng))).collect();
    caller.put_batch(batch).await
}

/// Checks that an earlier run has loaded the records, by reading the first and the last one.
pub(super) async fn check(target: &Target, settings: &Settings) -> Result<(), Failure> {
    if !settings.workload.needs_records() {
        return Ok(());
    }
    let mut caller = target.caller(0);
    for record in [0, settings.records - 1] {
        let read = if settings.workload.is_shop() {
            Operation::Shop(shop::Request::Get(OrderKey(record)))
        } else {
            Operation::Read { record }
        };
        match caller.perform(read).await {
            Ok(Success::Done | Success::Items(_)) => {}
            Err(OperationError { kind, text }) if kind != shop::INCOMPLETE => {
                return Err(Failure::refused(format!("{kind}: {text}")));
            }
            Ok(Success::NotFound) | Err(_) => {
                let text = format!(
                    "the table {} does not have {}; leave out --no-load to load them",
                    settings.table,
                    counted(settings.records, "record")
                );
                return Err(Failure::refused(text));
            }
        }
    }
    Ok(())
}
