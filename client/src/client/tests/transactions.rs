//! The tokens and retries of transactions.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use stator_machine::net::{SimulatedListener, SimulatedSocket};
use stator_machine::{Machine, MachineFuture};
use stator_model::limits::TRANSACTION_TOKEN_MS;

use super::*;
use crate::request::transaction::TransactWriteItemsBuilder;
use crate::retry::attempts::TRANSACTION_TIMEOUT_MAX;

fn committed() -> Step {
    Step::Answer(Answer::TransactWriteItems(TransactWriteItemsAnswer::default()))
}

fn canceled(cause: ModelError) -> Step {
    Step::Fail(ModelError::transaction_canceled(vec![cause.into()]))
}

fn transaction(client: &Client) -> TransactWriteItemsBuilder {
    client.transact_write_items().put(client.put_item().table_name("t").item("p", 1))
}

fn tokens(script: &Script) -> Vec<String> {
    let token = |request| match request {
        Request::TransactWriteItems(it) => it.client_request_token.expect("a token"),
        other => panic!("{other:?}"),
    };
    script.requests().into_iter().map(token).collect()
}

#[tokio::test(start_paused = true)]
async fn each_call_has_its_own_token_unless_the_caller_sets_one() {
    let script = Script::new((0..4).map(|_| committed()));
    let client = Client::new(Arc::clone(&script));
    let builder = transaction(&client);
    builder.clone().send().await.unwrap();
    builder.clone().send().await.unwrap();
    client.execute(builder.request.clone()).await.unwrap();
    builder.client_request_token("mine").send().await.unwrap();
    let tokens = tokens(&script);
    assert!(tokens[0] != tokens[1] && tokens[1] != tokens[2] && tokens[0] != tokens[2]);
    assert_eq!((tokens[0].len(), tokens[3].as_str()), (32, "mine"));
}

#[tokio::test(start_paused = true)]
async fn uncertain_and_conflicting_transactions_are_retried_with_their_token() {
    let script = Script::new([
        canceled(ModelError::transaction_conflict()),
        fail(ErrorKind::Uncertain),
        fail(ErrorKind::TransactionInProgress),
        committed(),
    ]);
    transaction(&Client::new(Arc::clone(&script))).send().await.unwrap();
    let tokens = tokens(&script);
    assert_eq!(tokens, vec![tokens[0].clone(); 4]);
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_is_certain_only_without_an_uncertain_attempt() {
    let refused = || canceled(ModelError::conditional_check_failed(None));
    let script = Script::new([refused(), fail(ErrorKind::Uncertain), refused()]);
    let client = Client::new(script);
    let error = transaction(&client).send().await.unwrap_err();
    assert!(error.is_transaction_canceled() && !error.is_uncertain(), "{error}");
    let error = transaction(&client).send().await.unwrap_err();
    assert!(!error.is_transaction_canceled() && error.is_uncertain(), "{error}");
    assert!(error.message().contains("[ConditionalCheckFailed]"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_token_in_progress_is_uncertain() {
    let script = Script::new([fail(ErrorKind::TransactionInProgress)]);
    let client = Client::builder(script).retry(RetryPolicy::never()).build();
    assert!(transaction(&client).send().await.unwrap_err().is_uncertain());
}

#[tokio::test(start_paused = true)]
async fn retries_end_long_before_the_token_expires() {
    let script = Script::new((0..10_000).map(|_| fail(ErrorKind::Uncertain)));
    let retry = RetryPolicy::default().with_attempts_max(u32::MAX);
    let client = Client::builder(script).timeout(Duration::MAX).retry(retry).build();
    let started = Instant::now();
    assert!(transaction(&client).send().await.unwrap_err().is_uncertain());
    let took = started.elapsed();
    assert!(TRANSACTION_TIMEOUT_MAX / 2 < took && took <= TRANSACTION_TIMEOUT_MAX, "{took:?}");
}

/// A machine of which a client uses only the wall clock and the random numbers.
struct WallClock(AtomicU64);

impl Machine for WallClock {
    fn monotonic_ns(&self) -> u64 {
        0
    }

    fn wall_ms(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn random(&self) -> u64 {
        7
    }

    fn pause(&self) -> MachineFuture<()> {
        Box::pin(async {})
    }

    fn connect(&self, _: String) -> MachineFuture<io::Result<Box<dyn SimulatedSocket>>> {
        Box::pin(pending())
    }

    fn listen(&self, _: SocketAddr) -> io::Result<Box<dyn SimulatedListener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[tokio::test(start_paused = true)]
async fn no_retry_follows_a_long_suspension_of_the_machine() {
    let clock = Arc::new(WallClock(AtomicU64::new(1)));
    let _entered = stator_machine::enter(clock.clone());
    let script = Script::new([fail(ErrorKind::Uncertain), committed()]);
    let mut call = Box::pin(transaction(&Client::new(Arc::clone(&script))).send());
    assert!((&mut call).now_or_never().is_none(), "the client pauses before the retry");
    clock.0.fetch_add(TRANSACTION_TOKEN_MS, Ordering::Relaxed);
    assert!(call.await.unwrap_err().is_uncertain());
    assert_eq!(script.requests().len(), 1);
}
