//! Runs the jobs of a cluster while nodes crash or the backup store fails, and compares their
//! results with a model. From [`FIRST_SCENARIO_SEED`] on, each stage also orders a split.
//!
//! [`stages`]: the requests and the checks. [`model`]: the expected items. [`api`]: retries.
//! [`store`]: the backup store and its faults. [`crashes`]: the faults of nodes.
//! [`journal`]: the events that a failed run prints. [`exported`]: the files of an export.
//! [`schedule`]: a run with scheduled backups. [`dropped_archive`]: recovery ends during a split.
//! [`ended_backup`]: a backup is deleted while the store is down.

pub(crate) mod api;
mod crashes;
pub(crate) mod dropped_archive;
pub(crate) mod ended_backup;
mod exported;
pub(crate) mod journal;
mod model;
mod schedule;
mod stages;
pub(crate) mod store;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join};
use object_store::ObjectStore;
use stator_server::{PlantedJobBug, plant_in_jobs};
use tokio::time::sleep;

use self::crashes::Crashes;
use self::journal::Journal;
use self::stages::{Stage, User};
use self::store::{FailingStore, Timing};
use crate::cluster::NODE_OF_OTHER_REGION;
use crate::on_all_processors;
use crate::scenario::{self, Step, Steps};
use crate::splits::{FIRST_SCENARIO_SEED, Splitter};

/// The seeds that `cargo test` runs.
pub(crate) const SEEDS: Range<u64> = 0..1;
const PARQUET: &[Stage] = &[Stage::EnablePitr, Stage::ExportParquet];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Faults {
    None,
    /// A node crashes in each stage.
    Crashes,
    /// Each kind of store call fails once in each stage.
    EachKind,
    /// The store call with this number fails.
    Call(usize, Timing),
    /// The first put of an export's second file fails.
    SecondFile,
    /// The run of [`schedule`], which has its own faults and no stages.
    OfSchedule,
}

#[derive(Clone, Copy)]
struct Plan {
    seed: u64,
    faults: Faults,
    stages: &'static [Stage],
}

/// A finished run.
struct Run {
    /// The virtual milliseconds, or why the run has failed.
    result: Result<u64, String>,
    store: FailingStore,
    journal: Journal,
}

/// Runs each seed with crashes and with a failing store, and the first one with a lasting failure.
/// A seed with splits also restores a split archive. Returns whether all passed.
pub(crate) fn run_seeds(seeds: Range<u64>) -> bool {
    let stages = &[Stage::EnablePitr, Stage::BlockCleanup];
    let lasting = Plan { seed: seeds.start, faults: Faults::None, stages };
    let short = (seeds.start.max(FIRST_SCENARIO_SEED)..seeds.end).map(Plan::of_split_archive);
    let plans = seeds.flat_map(|seed| {
        [
            (Faults::EachKind, Stage::WITH_STORE),
            (Faults::Crashes, Stage::ALL),
            (parquet_faults(seed), PARQUET),
        ]
        .map(|(faults, stages)| Plan { seed, faults, stages })
    });
    check_all(plans.chain(short).chain([lasting]))
}

const fn parquet_faults(seed: u64) -> Faults {
    if seed.is_multiple_of(2) { Faults::EachKind } else { Faults::Crashes }
}

/// The short run with splits that `cargo test` includes. Returns whether it passed.
pub(crate) fn run_split_archive() -> bool {
    Plan::of_split_archive(FIRST_SCENARIO_SEED).check().is_some()
}

/// Runs a backup schedule for each seed. Returns whether all passed.
pub(crate) fn run_schedules(seeds: Range<u64>) -> bool {
    check_all(seeds.map(|seed| Plan { seed, faults: Faults::OfSchedule, stages: &[] }))
}

/// Gives each store call with one of these numbers a run in which only it fails. A write fails
/// before its effect in one run, and after it in another. Returns whether all passed.
pub(crate) fn fail_each_call(numbers: Range<usize>) -> bool {
    let sound = Plan { seed: 0, faults: Faults::None, stages: Stage::WITH_STORE };
    let Some(run) = sound.check() else { return false };
    let (calls, mut faults) = (run.store.calls(), Vec::new());
    for number in numbers.take_while(|number| *number < calls.len()) {
        faults.push(Faults::Call(number, Timing::BeforeEffect));
        if calls[number].is_write() {
            faults.push(Faults::Call(number, Timing::AfterEffect));
        }
    }
    check_all(faults.into_iter().map(|faults| Plan { faults, ..sound }))
}

/// Returns whether a short run passes without each planted bug, and fails with it.
pub(crate) fn find_bugs() -> bool {
    let restore = &[Stage::BackUp, Stage::CleanUp, Stage::Restore];
    let export = &[Stage::EnablePitr, Stage::Export];
    let restore = Plan { seed: 0, faults: Faults::None, stages: restore };
    let export = Plan { seed: 0, faults: Faults::SecondFile, stages: export };
    let parquet = Plan { stages: PARQUET, ..export };
    restore.finds(PlantedJobBug::BackupOfEndedArchiveDeleted, "is missing in the backup store")
        & export.finds(PlantedJobBug::ResumedExportRepeatsItems, "the export repeats the item")
        & parquet.finds(PlantedJobBug::ResumedExportRepeatsItems, "the export repeats the item")
}

fn check_all(plans: impl Iterator<Item = Plan> + Send) -> bool {
    let has_failed = AtomicBool::new(false);
    on_all_processors(plans, |plan| {
        has_failed.fetch_or(plan.check().is_none(), Relaxed);
    });
    !has_failed.into_inner()
}

/// Runs a stage, and orders a split at a random moment before or after its start.
async fn split_during(
    user: &User,
    splitter: &mut Splitter,
    stage: BoxFuture<'_, Result<(), String>>,
) -> Result<(), String> {
    let (before_stage, before_order) = (splitter.random_pause(), splitter.random_pause());
    let running = async {
        sleep(before_stage).await;
        stage.await
    };
    let ordering = async {
        sleep(before_order).await;
        user.api.journal.note("A SPLIT IS ORDERED");
        splitter.order().await;
    };
    join(running, ordering).await.0
}

impl Plan {
    /// PITR comes first, so the restore and the export need the objects of parents and children.
    const fn of_split_archive(seed: u64) -> Self {
        let stages = &[Stage::EnablePitr, Stage::BackUp, Stage::Restore, Stage::Export];
        Self { seed, faults: Faults::Crashes, stages }
    }

    fn finds(self, bug: PlantedJobBug, reason: &str) -> bool {
        let is_sound = self.check().is_some();
        plant_in_jobs(Some(bug));
        let Run { result, journal, .. } = self.run();
        plant_in_jobs(None);
        let is_found = result.as_ref().is_err_and(|why| why.contains(reason));
        if is_found {
            println!("{bug:?}: found: {result:?}");
        } else {
            println!("{journal}{bug:?}: NOT FOUND: expected {reason:?}, but got {result:?}");
        }
        is_sound && is_found
    }

    /// Runs the plan, and prints its result. Returns the run if it passed.
    fn check(self) -> Option<Run> {
        let (Self { seed, faults, .. }, begun) = (self, Instant::now());
        let run = self.run();
        match &run.result {
            Ok(ms) => println!(
                "jobs {seed} with faults {faults:?}: {} s, {} of {} store calls failed, took {:.1} s",
                ms / 1000,
                run.store.failures(),
                run.store.calls().len(),
                begun.elapsed().as_secs_f64()
            ),
            Err(why) => println!("{}jobs {seed} with faults {faults:?} FAILED: {why}", run.journal),
        }
        run.result.is_ok().then_some(run)
    }

    fn run(self) -> Run {
        let journal = Journal::default();
        let store = FailingStore::new(self.seed, self.faults, journal.clone());
        let objects: Arc<dyn ObjectStore> = Arc::new(store.clone());
        let _logging = journal.capture_logs();
        let result = scenario::run(self.seed, Some(&objects), |_, steps| {
            self.play(steps, store.clone(), journal.clone())
        });
        Run { result: result.map(|((), ms)| ms), store, journal }
    }

    async fn play(self, steps: Steps, store: FailingStore, journal: Journal) -> Result<(), String> {
        if !self.stages.contains(&Stage::Share) {
            // An idle node costs CPU time, too.
            steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
        }
        let user = User::create_table(self.faults, store, journal).await?;
        if self.faults == Faults::OfSchedule {
            return schedule::play(self.seed, steps, user).boxed().await;
        }
        let mut crashes = Crashes::new(self.seed, steps);
        let mut splitter = user.splitter(self.seed);
        for &stage in self.stages {
            user.api.journal.note(&format!("STAGE {stage:?}"));
            user.store.begin(stage);
            let running = match self.faults {
                Faults::Crashes => crashes.during(&user, stage).boxed(),
                _ => user.run(stage),
            };
            let result = match &mut splitter {
                Some(splitter) => split_during(&user, splitter, running).await,
                None => running.await,
            };
            result.map_err(|why| format!("{stage:?}: {why}"))?;
            if let (Stage::EnablePitr, Some(splitter)) = (stage, &mut splitter) {
                // The stage's own split may precede the archive. This one is inside it.
                splitter.order().await;
                user.complete_splits(splitter).await?;
            }
        }
        if let Some(splitter) = &splitter {
            user.complete_splits(splitter).await?;
        }
        if self.faults != Faults::None && crashes.count + user.store.failures() == 0 {
            return Err("no fault was injected".to_owned());
        }
        Ok(())
    }
}
