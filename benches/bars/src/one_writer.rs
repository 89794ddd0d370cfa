//! A program that embeds a database, and writes one item after another.

#[cfg(feature = "peers")]
mod peers;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use stator::{AttributeValue, KeyType, blocking};
use tokio::runtime::Runtime;

use crate::judge::{Bar, judge};
use crate::lab::{Lab, Lengths};
use crate::load::{id, value};
use crate::plot::figure;
use crate::report::Outcome;

pub(crate) const CLAIM: &str = "One caller puts items of 400 bytes over 100,000 keys through `stator::blocking`, each synced before the next: at least 0.75x the rate of a \
    bare 4 KiB write and `fdatasync` in a file of written blocks (0.9x is the goal), and ahead of SQLite (WAL, `synchronous=FULL`), `redb` and `sled` (1.3x is the goal). \
    All take turns of a tenth of a second. The async API stands beside: it does not block its caller, so another thread syncs.";

const TABLE: &str = "items";
const BLOCKING: &str = "Stator, blocking";
const BARE: &str = "bare write and sync";
const TURN: Duration = Duration::from_millis(100);
const PAGE_BYTES: u64 = 4096;
const BARE_PAGES: u64 = 4096;

/// Stores a value under a key, and returns when it is durable.
type Put = Box<dyn FnMut(String, Vec<u8>)>;

pub(crate) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let Lengths { seconds, records, .. } = lab.lengths;
    let dir = lab.dir().join("one-writer");
    std::fs::create_dir_all(&dir).expect("a directory");
    #[cfg(feature = "peers")]
    let peers = peers::open_all(&dir);
    #[cfg(not(feature = "peers"))]
    let peers = [];
    let own = [
        (BLOCKING, stator_blocking(&dir.join("blocking"))),
        ("Stator, async", stator_async(&dir.join("async"))),
        (BARE, bare(&dir.join("bare"))),
    ];
    let first_peer = own.len();
    let mut stores: Vec<_> = own.into_iter().chain(peers).collect();

    let (mut rates, mut number) = (vec![Vec::new(); stores.len()], 0);
    for _ in 0..seconds * 10 {
        for ((_, put), rates) in stores.iter_mut().zip(&mut rates) {
            let (begun, first) = (Instant::now(), number);
            while begun.elapsed() < TURN {
                number += 1;
                put(id(number * 7919 % records), value(number));
            }
            rates.push((number - first) as f64 / begun.elapsed().as_secs_f64());
        }
    }
    // The mean includes the turns in which a store does its upkeep.
    let means = rates.iter().map(|rates| rates.iter().sum::<f64>() / rates.len() as f64);
    let rates: Vec<_> = stores.iter().map(|(name, _)| *name).zip(means).collect();
    for (name, rate) in &rates {
        outcome.figure(*name, format!("{}/s", figure(*rate)));
    }
    let rate_of = |wanted| rates.iter().find(|(name, _)| *name == wanted).expect("measured").1;
    let (own, scale) = (rate_of(BLOCKING), lab.scale);
    let of_bare = own / rate_of(BARE);
    judge(&mut outcome, scale, "of the bare write's rate", of_bare, "x", Bar::AtLeast(0.75));
    if let Some(best) = rates[first_peer..].iter().map(|(_, rate)| *rate).reduce(f64::max) {
        judge(&mut outcome, scale, "of the best other store's", own / best, "x", Bar::AtLeast(1.0));
    }
    outcome
}

async fn create_table(client: &stator::Client) {
    let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
    create.send().await.expect("the table is made");
    client.wait_until_active(TABLE).await.expect("and becomes active");
}

async fn put(client: &stator::Client, key: String, value: Vec<u8>) {
    let put = client.put_item().table_name(TABLE).item("id", key);
    put.item("v", AttributeValue::B(value.into())).send().await.expect("put");
}

fn stator_blocking(dir: &Path) -> Put {
    let database = blocking::open(dir).expect("a database");
    let client = database.client();
    database.wait(create_table(&client));
    Box::new(move |key, value| database.wait(put(&client, key, value)))
}

fn stator_async(dir: &Path) -> Put {
    let runtime = Runtime::new().expect("a runtime");
    let database = runtime.block_on(stator::open(dir)).expect("a database");
    let client = database.client();
    runtime.block_on(create_table(&client));
    // A tuple drops its fields in order: the database must end before its runtime.
    let open = (client, database, runtime);
    Box::new(move |key, value| {
        let (client, _, runtime) = &open;
        runtime.block_on(put(client, key, value));
    })
}

fn bare(path: &Path) -> Put {
    let file = File::create(path).expect("a file");
    let mut page = vec![0; PAGE_BYTES as usize];
    for number in 0..BARE_PAGES {
        file.write_all_at(&page, number * PAGE_BYTES).expect("written");
    }
    file.sync_all().expect("synced");
    let mut numbers = (0..BARE_PAGES).cycle();
    Box::new(move |_, value| {
        page[..value.len()].copy_from_slice(&value);
        let offset = numbers.next().unwrap_or_default() * PAGE_BYTES;
        file.write_all_at(&page, offset).and_then(|()| file.sync_data()).expect("synced");
    })
}
