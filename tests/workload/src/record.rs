//! Histories: the calls of all clients and their results, as lines of JSON, and a check of them.
//!
//! ```text
//! {"client":3,"op":"BatchWriteItem","key":"hot-0/b","input":{"put":{"id":17,"old":false}},"output":"done","invoked_ns":…,"returned_ns":…}
//! ```
//!
//! Each line is the part of a call for one item. A Query is a `get` of every item in the
//! collection, and the parts of a batch are separate writes. [`stator_sim::history`] defines the
//! inputs and outputs. `returned_ns` is null if the outcome is unknown. Calls that certainly had no
//! effect are in a separate file, for debugging.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};
use stator_sim::history::{Input, ItemHistory, Output};

const HISTORY: &str = "history.jsonl";
const REFUSED: &str = "refused.jsonl";

/// One read or write of one item. A batch or a Query produces one record per item.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Record {
    pub client: usize,
    /// The operation, with DynamoDB's name.
    pub op: String,
    pub key: String,
    pub input: Input,
    pub output: Option<Output>,
    /// When the call started, in nanoseconds since the start of the run. Timestamps are unique
    /// within a run.
    pub invoked_ns: u64,
    pub returned_ns: Option<u64>,
    /// Whether the call certainly had no effect.
    #[serde(skip)]
    pub is_void: bool,
}

/// Writes the histories of a run to its directory.
pub fn save(dir: &Path, records: &[Record]) -> io::Result<()> {
    for (name, is_void) in [(HISTORY, false), (REFUSED, true)] {
        let mut file = BufWriter::new(File::create(dir.join(name))?);
        for record in records.iter().filter(|record| record.is_void == is_void) {
            serde_json::to_writer(&mut file, record)?;
            file.write_all(b"\n")?;
        }
        file.flush()?;
    }
    Ok(())
}

/// Reads the histories of a run.
///
/// # Errors
/// The history file cannot be read, or one of its lines is not a valid record.
pub fn load(dir: &Path) -> Result<Vec<Record>, String> {
    let path = dir.join(HISTORY);
    let text = fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let lines = text.lines().enumerate();
    let read = |(at, line): (usize, &str)| {
        serde_json::from_str(line)
            .map_err(|error| format!("{}, line {}: {error}", path.display(), at + 1))
    };
    lines.map(read).collect()
}

/// Checks that every item is linearizable.
///
/// # Errors
/// An item's history is not linearizable, or takes too long to check. The message names the first
/// such item.
pub fn check(records: &[Record]) -> Result<(), String> {
    let mut items: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
    for record in records {
        items.entry(&record.key).or_default().push(record);
    }
    for (key, mut records) in items {
        records.sort_by_key(|record| record.invoked_ns);
        let mut history = ItemHistory::default();
        for record in records {
            let call = history.invoke(record.invoked_ns, record.input);
            if let (Some(at), Some(output)) = (record.returned_ns, record.output) {
                history.answer(call, at, output);
            }
        }
        history.check().map_err(|what| format!("item {key}: {what}"))?;
    }
    Ok(())
}

/// Tests the checker itself: adds errors such as a stale read to the valid history `sound`, and
/// expects each to be detected.
///
/// # Errors
/// The checker misjudges one of the histories, or every item in `sound` has a call with an unknown
/// outcome.
pub fn try_checker(sound: &[Record]) -> Result<(), String> {
    // Use an item without unknown outcomes, because each of them doubles the number of histories to
    // try.
    let is_open = |record: &&Record| record.returned_ns.is_none();
    let open: BTreeSet<&str> = sound.iter().filter(is_open).map(|record| &*record.key).collect();
    let sample = sound.iter().find(|record| !open.contains(&*record.key));
    let sample = sample.ok_or("every item has a call with an unknown outcome")?;
    let end_ns = sound.iter().filter_map(|record| record.returned_ns).max().unwrap_or(0);
    let mut at = end_ns.max(sound.iter().map(|record| record.invoked_ns).max().unwrap_or(0));
    let mut call = |input, output| {
        at += 2;
        let returned_ns = Some(at + 1);
        Record { input, output: Some(output), invoked_ns: at, returned_ns, ..sample.clone() }
    };
    let content = |last, sum| Some(stator_sim::history::Content { last, sum });
    let first = call(Input::Put { id: u64::MAX - 1, old: false }, Output::Done);
    let seen = call(Input::Get, Output::Now(content(u64::MAX - 1, 0)));
    let second = call(Input::Put { id: u64::MAX, old: false }, Output::Done);
    let fresh = call(Input::Get, Output::Now(content(u64::MAX, 0)));
    let stale = call(Input::Get, Output::Now(content(u64::MAX - 1, 0)));
    let of_item: Vec<_> = sound.iter().filter(|record| record.key == sample.key).cloned().collect();
    let refused = |name: &str, planted: &[&Record], why: &str| {
        let with: Vec<_> = of_item.iter().chain(planted.iter().copied()).cloned().collect();
        match check(&with) {
            Err(what) if what.contains(why) => Ok(()),
            Err(what) => Err(format!("{name} was refused for another reason: {what}")),
            Ok(()) => Err(format!("the checker accepted {name}")),
        }
    };
    let whole: Vec<_> = of_item.iter().chain([&first, &seen, &second, &fresh]).cloned().collect();
    check(&whole).map_err(|what| format!("a correct history was refused: {what}"))?;
    let none = "no order of the calls";
    refused("a stale read", &[&first, &seen, &second, &fresh, &stale], none)?;
    // The second write was acknowledged, but later reads do not show it.
    let (lost, key) = (call(Input::Get, Output::Now(content(u64::MAX - 1, 0))), &sample.key);
    refused("a lost write", &[&first, &seen, &second, &lost], none)?;
    // Build a history that is too expensive to check: 24 uncertain additions, and a read that no
    // order of them explains. The checker must give up with an error.
    let open = (0..24).map(|power| Record {
        key: format!("{key}-endless"),
        input: Input::Add { id: power, amount: 1 << power },
        output: None,
        invoked_ns: power,
        returned_ns: None,
        ..sample.clone()
    });
    let open: Vec<_> = open.collect();
    let odd =
        Record { key: format!("{key}-endless"), ..call(Input::Get, Output::Now(content(1000, 0))) };
    let endless: Vec<&Record> = open.iter().chain([&odd]).collect();
    refused("a check without end", &endless, "came to no end")
}
