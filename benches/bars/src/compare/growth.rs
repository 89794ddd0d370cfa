//! How throughput depends on the number of items and partitions.

use std::collections::BTreeMap;

use super::judge::{Bar, judge};
use super::lab::{Lab, Runs, Target};
use crate::report::Outcome;

pub(super) const CLAIM: &str = "Throughput of puts and strongly consistent gets at 10 million items: at least 70% of that at 100,000; with 1,000 partitions: \
    at least 70% of that with 12. (Takes about half an hour and 30 GiB of disk; run when it is named, or with `--all`.)";

struct Table {
    name: &'static str,
    records: u64,
    partitions: u32,
}

pub(super) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let records = lab.lengths.records;
    let tables = [
        Table { name: "small", records, partitions: 12 },
        Table { name: "many-items", records: records * 100, partitions: 12 },
        Table { name: "many-partitions", records, partitions: 1_000 },
    ];
    let mut ran: BTreeMap<(&str, &str), Runs> = BTreeMap::new();
    for round in 0..lab.lengths.rounds {
        for table in &tables {
            for workload in ["put", "get"] {
                let mut arguments = vec!["--table", table.name, "--workload", workload];
                let (records, partitions) =
                    (table.records.to_string(), table.partitions.to_string());
                arguments.extend(["--records", &records, "--partitions", &partitions]);
                if round > 0 || workload == "get" {
                    arguments.push("--no-load");
                }
                let run = lab.bench(Target::Stator, &arguments);
                ran.entry((table.name, workload)).or_default().0.push(run);
            }
        }
    }
    for workload in ["put", "get"] {
        let small = &ran[&("small", workload)];
        for table in &tables {
            let runs = &ran[&(table.name, workload)];
            let what =
                format!("{workload}, {} items, {} partitions", table.records, table.partitions);
            outcome.figure(&what, runs.summary());
            if table.name != "small" {
                let ratio = runs.middle("/ops_per_sec") / small.middle("/ops_per_sec").max(1e-9);
                judge(
                    &mut outcome,
                    lab.scale,
                    &format!("{what}, of the small table's"),
                    ratio,
                    "x",
                    Bar::AtLeast(0.7),
                );
            }
        }
    }
    outcome
}
