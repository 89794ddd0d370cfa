//! The cost of a stream, of a global index, and of expiry.

use std::collections::BTreeMap;

use stator::{GlobalIndex, KeyType, StreamView};
use tokio::runtime::Runtime;

use super::judge::{Bar, judge};
use super::lab::{Lab, Runs, Target};
use crate::report::Outcome;
use stator_test_support::process::PATIENCE;

pub(super) const CLAIM: &str = "Throughput of puts on a table with a stream of old and new images: at least 75% of that on a plain one; with a global \
    index that has whole items: at least 45%; where items may expire: at least 90%.";

/// The tables, and the fraction of the plain table's throughput that each must reach.
const TABLES: [(&str, f64); 5] = [
    ("plain", 0.0),
    ("streamed", 0.75),
    ("indexed", 0.45),
    ("expiring", 0.9),
    ("expiring-at-random", 0.0),
];
const PARTITIONS: u32 = 12;

pub(super) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    make_tables(lab);
    let mut ran: BTreeMap<&str, Runs> = BTreeMap::new();
    for round in 0..lab.lengths.rounds {
        for (table, _) in TABLES {
            let mut arguments = vec!["--table", table, "--workload", "put"];
            match table {
                // A put either extends the life of an item, as for sessions, or sets a random
                // expiry time within a day.
                "expiring" => arguments.extend(["--expire-after", "86400"]),
                "expiring-at-random" => arguments.extend(["--expire-within", "86400"]),
                _ => {}
            }
            if round > 0 {
                arguments.push("--no-load");
            }
            let run = lab.bench(Target::Stator, &arguments);
            ran.entry(table).or_default().0.push(run);
        }
    }
    outcome.figure("runs", lab.lengths);
    let plain = ran["plain"].middle("/ops_per_sec").max(1e-9);
    for (table, least) in TABLES {
        let runs = &ran[table];
        outcome.figure(table, runs.summary());
        if least > 0.0 {
            let what = format!("{table}, of the plain one's");
            let ratio = runs.middle("/ops_per_sec") / plain;
            judge(&mut outcome, lab.scale, &what, ratio, "x", Bar::AtLeast(least));
        }
    }
    outcome
}

fn make_tables(lab: &mut Lab) {
    let (client, _) = lab.stator().client();
    Runtime::new().expect("a runtime").block_on(async {
        for (table, _) in TABLES {
            let mut create = client.create_table().table_name(table).partitions(PARTITIONS);
            create = create.partition_key("pk", KeyType::S).timeout(PATIENCE);
            if table == "streamed" {
                create = create.stream(StreamView::NewAndOldImages);
            }
            if table == "indexed" {
                create = create.global_index(GlobalIndex::new("by-pk", "pk", KeyType::S));
            }
            create.send().await.expect("the table is made");
            client.wait_until_active(table).await.expect("and becomes active");
        }
    });
}
