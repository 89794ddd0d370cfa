//! Callers that retry as SDKs do, behind a proxy that loses answers and delays attempts.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use stator_model::sync::Mutex;
use stator_sim::rng::Rng;
use stator_test_support::keys::key_per_partition;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::call::{Call, RECEIVED, Reply, SENT, VALUE, number_in};
use crate::cluster::NODES;

const CALLERS: usize = 4;
/// Each child of the split gets half of them.
const ITEMS: usize = 4;
/// The counters of each item.
const ATTRIBUTES: [&str; 3] = [VALUE, SENT, RECEIVED];
/// Few calls use up these attempts. Each one that does may hide a write that was applied twice.
const ATTEMPTS: u32 = 10;
/// Shorter than a pause of a node, so that attempts wait there while their retries run.
const TIMEOUT: Duration = Duration::from_millis(600);
/// The proxy keeps its connection open for longer than any pause.
const PROXY_TIMEOUT: Duration = Duration::from_secs(6);
/// The exceptions of a write that has met a transaction.
const CONFLICTS: [&str; 2] = ["TransactionConflictException", "TransactionCanceledException"];

/// A number of calls for each counter of each item.
type Counts = [[u64; ATTRIBUTES.len()]; ITEMS];

#[derive(Default)]
struct Ledger {
    begun: Counts,
    succeeded: Counts,
    /// How many retries have got the answer that the proxy had lost.
    recovered_answers: u64,
    is_over: bool,
}

/// The running callers.
pub(super) struct Callers {
    tasks: Vec<JoinHandle<Result<(), String>>>,
    ledger: Arc<Mutex<Ledger>>,
}

impl Callers {
    pub(super) fn start(rng: &mut Rng) -> Self {
        let ledger = Arc::new(Mutex::new(Ledger::default()));
        let mut tasks = Vec::new();
        for number in 0..CALLERS {
            let (keys, ledger) = (key_per_partition(ITEMS as u32), ledger.clone());
            let caller = Caller { number, rng: rng.fork(), keys, ledger, delayed: Vec::new() };
            tasks.push(tokio::spawn(caller.run()));
        }
        Self { tasks, ledger }
    }

    /// Stops the callers, waits for their delayed attempts, and checks all counters.
    pub(super) async fn finish(self) -> Result<(), String> {
        self.ledger.lock().is_over = true;
        for task in self.tasks {
            task.await.map_err(|error| error.to_string())??;
        }
        let (mut sent, mut received) = (0, 0);
        for (item, key) in key_per_partition(ITEMS as u32).into_iter().enumerate() {
            let answer = Call::get(&key).succeed(1, 1).await?;
            let ledger = self.ledger.lock();
            check_counters(&answer, ledger.succeeded[item], ledger.begun[item])?;
            sent += number_in(&answer, SENT);
            received += number_in(&answer, RECEIVED);
        }
        if sent == 0 || sent != received {
            return Err(format!("the transfers have sent {sent}, and received {received}"));
        }
        let recovered = self.ledger.lock().recovered_answers;
        if recovered > 0 { Ok(()) } else { Err("no retry has followed a lost answer".to_owned()) }
    }
}

/// Checks a get against the calls that had succeeded before it, and those that had begun by its end.
fn check_counters(answer: &Value, succeeded: [u64; 3], begun: [u64; 3]) -> Result<(), String> {
    for ((attribute, least), most) in ATTRIBUTES.into_iter().zip(succeeded).zip(begun) {
        if !(least..=most).contains(&number_in(answer, attribute)) {
            return Err(format!("expected {attribute} from {least} to {most} in {answer}"));
        }
    }
    Ok(())
}

struct Caller {
    number: usize,
    rng: Rng,
    keys: Vec<String>,
    ledger: Arc<Mutex<Ledger>>,
    /// The attempts that the proxy has held back.
    delayed: Vec<JoinHandle<()>>,
}

impl Caller {
    async fn run(mut self) -> Result<(), String> {
        let mut calls = 0_u64;
        while !self.is_over() {
            calls += 1;
            let (id, item) = (format!("{}-{calls}", self.number), self.rng.index(ITEMS));
            match self.rng.below(5) {
                0 | 1 => self.write(Call::add(&id, &self.keys[item]), &[(item, 0)]).await?,
                2 => self.write(Call::put_new(&id), &[]).await?,
                3 => {
                    let other = (item + 1 + self.rng.index(ITEMS - 1)) % ITEMS;
                    let call = Call::transfer(&id, &self.keys[item], &self.keys[other]);
                    self.write(call, &[(item, 1), (other, 2)]).await?;
                }
                _ => self.get(item).await?,
            }
            sleep(Duration::from_millis(self.rng.below(100))).await;
        }
        for task in self.delayed {
            task.await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn is_over(&self) -> bool {
        self.ledger.lock().is_over
    }

    fn random_node(&mut self) -> u8 {
        self.rng.between(1, NODES.into()) as u8
    }

    async fn get(&mut self, item: usize) -> Result<(), String> {
        let (node, call) = (self.random_node(), Call::get(&self.keys[item]));
        let succeeded = self.ledger.lock().succeeded[item];
        let reply = call.send(node, 1, TIMEOUT).await;
        let begun = self.ledger.lock().begun[item];
        match reply {
            Reply::Success(answer) => check_counters(&answer, succeeded, begun),
            Reply::Retry => Ok(()),
            Reply::Refused(exception) => Err(format!("{call:?} fails with {exception}")),
        }
    }

    /// Makes a call that adds 1 to `counters`. Each is an item and an index of [`ATTRIBUTES`].
    async fn write(&mut self, call: Call, counters: &[(usize, usize)]) -> Result<(), String> {
        for &(item, attribute) in counters {
            self.ledger.lock().begun[item][attribute] += 1;
        }
        let (reply, lost) = self.send_with_retries(&call).await;
        match (reply, lost) {
            (Reply::Success(answer), lost) if lost.as_ref().is_none_or(|it| *it == answer) => {
                let mut ledger = self.ledger.lock();
                ledger.recovered_answers += u64::from(lost.is_some());
                for &(item, attribute) in counters {
                    ledger.succeeded[item][attribute] += 1;
                }
                Ok(())
            }
            (Reply::Retry, _) => Ok(()),
            (Reply::Refused(exception), None) if CONFLICTS.contains(&exception.as_str()) => Ok(()),
            (reply, lost) => Err(format!("{call:?} ends with {reply:?}; lost answer: {lost:?}")),
        }
    }

    /// Sends each attempt to another node. Returns the last reply, and the first lost success.
    async fn send_with_retries(&mut self, call: &Call) -> (Reply, Option<Value>) {
        let (mut node, mut lost) = (self.random_node(), None);
        for attempt in 1..=ATTEMPTS {
            node = node % NODES + 1;
            let fault = self.rng.below(if attempt == 1 { 6 } else { 15 });
            if fault == 0 {
                self.delay(call.clone(), node, attempt);
                continue;
            }
            // The connection breaks while the write is in flight.
            let timeout =
                if fault == 1 { Duration::from_millis(self.rng.between(2, 20)) } else { TIMEOUT };
            match call.send(node, attempt, timeout).await {
                Reply::Success(answer) if fault == 2 => lost = lost.or(Some(answer)),
                Reply::Retry => {}
                reply => return (reply, lost),
            }
            sleep(Duration::from_millis(self.rng.below(40 * u64::from(attempt)))).await;
        }
        (Reply::Retry, lost)
    }

    /// Sends an attempt while its retry runs, or after that. The caller does not get its answer.
    fn delay(&mut self, call: Call, node: u8, attempt: u32) {
        let most_ms = self.rng.pick(&[20, 100, 1_500]);
        let delay = Duration::from_millis(self.rng.below(most_ms));
        self.delayed.push(tokio::spawn(async move {
            sleep(delay).await;
            call.send(node, attempt, PROXY_TIMEOUT).await;
        }));
    }
}
