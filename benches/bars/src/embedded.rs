//! The embedded database compared with the bare log and the bare engine.

use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use bytes::Bytes;
use stator::{AttributeValue, Client, EncodedItem, Item, KeyType};
use stator_model::key::hash64;
use stator_server::config::NodeConfig;
use stator_storage::disk::RealDisk;
use stator_storage::engine::{self, Batch, Engine, EngineKind};
use stator_storage::log::{Log, LogEntry, LogOptions, Mark, Record};
use stator_storage::machine::GroupId;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::Scale;
use crate::judge::{Bar, judge};
use crate::lab::{Lab, Lengths};
use crate::plot::figure;
use crate::report::{Outcome, float_median};
use stator_test_support::process::PATIENCE;

pub(crate) const CLAIM: &str = "In one process: a get within 1.5x of the bare engine's get and the decoding of its item (100,000 items of 400 bytes, cached); \
    synced puts by 64 callers within 2x of the time that the bare log and the bare engine take for the same items, 64 at a time.";

const TABLE: &str = "embedded";
const CALLERS: u64 = 64;
/// Gets leave no work behind, so each round has several short turns of them.
const GET_TURNS: u32 = 3;
const GROUP: GroupId = GroupId(1);

pub(crate) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let Lengths { seconds, rounds, records, .. } = lab.lengths;
    // A third of the usual time is enough, because nothing waits for other processes.
    let time = Duration::from_secs(seconds.into()) / 3;
    let runtime = Runtime::new().expect("a runtime");
    let dir = lab.dir().join("embedded");
    let database = runtime.block_on(stator::open(&dir)).expect("a database");
    let client = database.client();
    runtime.block_on(prepare(&client, records));
    let bare = Bare::open(&lab.dir().join("bare"), records);

    // Gets come first, while both engines have had the same writes. Later, their memtables and
    // files differ.
    let (get, bare_get) = in_turns(
        GET_TURNS * rounds,
        || runtime.block_on(gets(&client, records, time / GET_TURNS)),
        || bare.gets(records, time / GET_TURNS),
    );
    let (put, bare_put) = in_turns(
        rounds,
        || runtime.block_on(puts(&client, records, time)),
        || bare.puts(records, time),
    );
    let mut report = |what: &str, own: f64, parts: f64, most: f64| {
        let summary = format!("{} µs, the bare parts {} µs", figure(own), figure(parts));
        outcome.figure(format!("a {what}"), summary);
        let what = format!("{what}, of the bare parts' time");
        judge(&mut outcome, lab.scale, &what, own / parts, "x", Bar::AtMost(most));
    };
    report("get", get, bare_get, 1.5);
    report("put, with 64 callers", put, bare_put, 2.0);
    drop(client);
    let is_closed = runtime.block_on(database.close());
    outcome.require(
        is_closed || lab.scale == Scale::Small,
        "the database did not close in good order",
    );
    outcome
}

/// Runs two measurements in turns. Returns the median of each.
fn in_turns(turns: u32, own: impl Fn() -> f64, bare: impl Fn() -> f64) -> (f64, f64) {
    let (own, bare) = (0..turns).map(|_| (own(), bare())).unzip();
    (float_median(own), float_median(bare))
}

fn key(n: u64) -> String {
    format!("user{n:016}")
}

/// The key in the bare engine. It begins with a tag and a hash, as in the database. Records that
/// are loaded in key order would fill files that do not overlap, and most gets would skip the
/// memtable.
fn engine_key(n: u64) -> Vec<u8> {
    let key = key(n);
    [b"i".as_slice(), &hash64(key.as_bytes()).to_be_bytes(), key.as_bytes()].concat()
}

fn item(n: u64, round: u64) -> Item {
    // The bytes must differ between puts. They can be compressible, because nothing compresses
    // here.
    let value = Bytes::from(vec![(n + round) as u8; 400]);
    [("pk", AttributeValue::from(key(n))), ("field0", AttributeValue::from(value))]
        .map(|(name, value)| (name.to_owned(), value))
        .into()
}

async fn prepare(client: &Client, records: u64) {
    let create = client.create_table().table_name(TABLE).partition_key("pk", KeyType::S);
    create.send().await.expect("the table is made");
    client.wait_until_active(TABLE).await.expect("and becomes active");
    let writes = (0..records).map(|n| stator::put(item(n, 0)));
    let left = client.write_all(TABLE, writes).await.expect("loaded");
    assert!(left.is_empty(), "{} are left", left.len());
}

/// Microseconds for each of `count` operations.
fn each(begun: Instant, count: u64) -> f64 {
    begun.elapsed().as_secs_f64() * 1e6 / count.max(1) as f64
}

/// Returns the next record, in an order that caches cannot predict.
fn next(n: &mut u64, records: u64) -> u64 {
    *n = (*n + 7_919_111) % records;
    *n
}

/// Measures gets by a single caller.
async fn gets(client: &Client, records: u64, time: Duration) -> f64 {
    let (begun, mut count, mut n) = (Instant::now(), 0, 0);
    while begun.elapsed() < time {
        let get = client.get_item().table_name(TABLE).key("pk", key(next(&mut n, records)));
        let found = get.consistent_read(true).send().await.expect("read");
        assert!(found.item.is_some_and(|item| item.len() == 2));
        count += 1;
    }
    each(begun, count)
}

/// Measures puts by concurrent callers. Returns the time divided by their number.
async fn puts(client: &Client, records: u64, time: Duration) -> f64 {
    let begun = Instant::now();
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let client = client.clone();
        callers.spawn(async move {
            let (mut count, mut n) = (0, caller);
            while begun.elapsed() < time {
                let put = client.put_item().table_name(TABLE);
                let put = put.set_item(item(next(&mut n, records), count));
                put.timeout(PATIENCE).send().await.expect("put");
                count += 1;
            }
            count
        });
    }
    let count = callers.join_all().await.into_iter().sum();
    each(begun, count)
}

/// An engine and a log without the rest of the database.
struct Bare {
    engine: Arc<dyn Engine>,
    log: Log,
    /// The index of the last entry.
    index: Cell<u64>,
}

impl Bare {
    fn open(dir: &Path, records: u64) -> Self {
        // The memtables and the cache are as large as those of the database.
        let mut options = NodeConfig::default().memory_plan().engine_options();
        options.compresses = true;
        let opened = engine::open(&dir.join("engine"), EngineKind::Fjall, &options);
        let engine = opened.expect("an engine").engine;
        for first in (0..records).step_by(100) {
            let mut batch = Batch::default();
            let items = first..records.min(first + 100);
            items.for_each(|n| {
                batch.put(engine_key(n), EncodedItem::encode(&item(n, 0)).into_bytes())
            });
            engine.write(&batch).expect("written");
        }
        std::fs::create_dir_all(dir.join("log")).expect("a directory");
        let disk = RealDisk::open(dir.join("log")).expect("a disk");
        let (log, _) = Log::open(Arc::new(disk), &LogOptions::default()).expect("a log");
        Self { engine, log, index: Cell::new(0) }
    }

    fn gets(&self, records: u64, time: Duration) -> f64 {
        let (begun, mut count, mut n) = (Instant::now(), 0, 0);
        while begun.elapsed() < time {
            let found = self.engine.get(&engine_key(next(&mut n, records))).expect("read");
            let item = EncodedItem::from_bytes(found.expect("it is there")).decode();
            assert!(item.is_ok_and(|item| item.len() == 2));
            count += 1;
        }
        each(begun, count)
    }

    /// Writes an item of each caller to the log with one write and one sync, then all of them to
    /// the engine in one batch.
    fn puts(&self, records: u64, time: Duration) -> f64 {
        let (begun, mut count, mut n) = (Instant::now(), 0, 0);
        while begun.elapsed() < time {
            let (mut batch, mut data) = (Batch::default(), Vec::new());
            for _ in 0..CALLERS {
                let n = next(&mut n, records);
                let value = EncodedItem::encode(&item(n, count)).into_bytes();
                data.extend_from_slice(&value);
                batch.put(engine_key(n), value);
                count += 1;
            }
            self.append(data.into());
            self.engine.write(&batch).expect("written");
        }
        each(begun, count)
    }

    /// Appends an entry and waits until it is synced. Sometimes truncates the log.
    fn append(&self, data: Bytes) {
        let index = self.index.get() + 1;
        self.index.set(index);
        let entry = LogEntry { index, term: 1, kind: 0, data };
        let mut records = vec![Record::Entry { group: GROUP, entry }];
        if index.is_multiple_of(50) {
            let mark = Mark { index: index - 10, term: 1 };
            records.push(Record::Truncate { group: GROUP, mark });
        }
        let (done, wait) = sync_channel(1);
        let on_synced = move |result| done.send(result).expect("waited for");
        self.log.append(&records, on_synced).expect("taken");
        wait.recv().expect("a result").expect("synced");
    }
}
