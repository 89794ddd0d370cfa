//! Runs a cluster whose faults are chosen by a script on the host of the clients.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use object_store::ObjectStore;
use stator::{Client, KeyType, StreamView};
use stator_model::sync::Mutex;

use crate::cluster::{CLIENTS, Cluster, Prepare};
use crate::machine::{Host, World};
use crate::round::within;
use crate::{PANIC, on_all_processors};

/// A script fails if it takes longer than this in virtual time.
const SCRIPT_MS: u64 = 900_000;

/// Something that happens to a host.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// The node stops, and never returns.
    Lose(u8),
    /// The node loses its power, and a random part of its unsynced writes.
    Crash(u8),
    Restart(u8),
    LeaveFree(u8, u64),
    /// The disk is full, and the engine fails. It is reopened when there is space again.
    FailEngine(u8),
    /// The node starts again with an empty engine.
    Rebuild(u8),
    Join(u8),
    /// A new node founds a further region.
    FoundRegion(u8),
    /// The process stops for a while, or continues.
    Pause(u8, bool),
    /// The same, but the node's clocks stop too, so it does not notice the pause.
    PauseWithClocks(u8, bool),
    /// All clocks of the node move ahead. A restart sets them back.
    SkipTime(u8, Duration),
}

/// The steps that follow the current tick.
pub(crate) type Steps = Arc<Mutex<VecDeque<Step>>>;

/// Runs a script for each seed, and returns whether all passed.
pub(crate) fn run_seeds<F>(name: &str, seeds: Range<u64>, operate: fn(u64, Steps) -> F) -> bool
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    report_seeds(name, seeds, |seed| run(seed, None, |_, steps| operate(seed, steps)))
}

/// Prints the result of `run` for each seed, and returns whether all passed.
pub(crate) fn report_seeds(
    name: &str,
    seeds: Range<u64>,
    run: impl Fn(u64) -> Result<((), u64), String> + Sync,
) -> bool {
    let has_failed = AtomicBool::new(false);
    on_all_processors(seeds, |seed| match run(seed) {
        Ok(((), ms)) => println!("{name} {seed}: {} s", ms / 1000),
        Err(why) => {
            println!("{name} {seed} FAILED: {why}");
            has_failed.store(true, Relaxed);
        }
    });
    !has_failed.into_inner()
}

/// Runs a script to its end. Returns its result, and its virtual milliseconds.
pub(crate) fn run<T, F>(
    seed: u64,
    objects: Option<&Arc<dyn ObjectStore>>,
    script: impl FnOnce(Arc<World>, Steps) -> F,
) -> Result<(T, u64), String>
where
    T: Send + 'static,
    F: Future<Output = Result<T, String>> + Send + 'static,
{
    run_prepared(seed, objects, Box::new(|_, _, _| ()), script)
}

/// Like [`run`], with other settings of the nodes.
pub(crate) fn run_prepared<T, F>(
    seed: u64,
    objects: Option<&Arc<dyn ObjectStore>>,
    prepare: Prepare,
    script: impl FnOnce(Arc<World>, Steps) -> F,
) -> Result<(T, u64), String>
where
    T: Send + 'static,
    F: Future<Output = Result<T, String>> + Send + 'static,
{
    let dir = tempfile::tempdir().expect("a directory");
    let world = World::new(seed, false);
    let mut cluster = Cluster::start(&world, seed, dir.path(), objects, prepare);
    let (steps, outcome) = (Steps::default(), Arc::new(Mutex::new(None)));
    let (running, shared) = (script(world.clone(), steps.clone()), outcome.clone());
    let mut clients = Host::start(&world, CLIENTS, 0, async move {
        let result = running.await;
        *shared.lock() = Some(result);
    });
    let result = (0..SCRIPT_MS).find_map(|ms| {
        world.tick(cluster.hosts().chain([&mut clients]));
        std::mem::take(&mut *steps.lock()).into_iter().for_each(|step| cluster.apply(step));
        let failure = PANIC.take().or_else(|| cluster.failure());
        Some(failure.map(Err).or_else(|| outcome.lock().take())?.map(|value| (value, ms)))
    });
    clients.kill();
    cluster.stop();
    result.unwrap_or_else(|| Err("the scenario does not end".to_owned()))
}

/// Creates a table with one partition and a stream, and waits until it is active.
pub(crate) async fn create_with_stream(client: &Client, table: &str) -> Result<(), String> {
    let create = || async move {
        let create = client.create_table().table_name(table).partition_key("id", KeyType::S);
        match create.partitions(1).stream(StreamView::NewImage).send().await {
            Err(error) if !error.is_resource_in_use() => Err(error.to_string()),
            _ => client.wait_until_active(table).await.map_err(|error| error.to_string()),
        }
    };
    within("the table is created", create).await
}

/// Orders the split of a table from [`create_with_stream`], and does not wait for it.
pub(crate) async fn order_split(client: &Client, table: &str) -> Result<(), stator::Error> {
    client.split_table().table_name(table).partitions(2).send().await.map(drop)
}
