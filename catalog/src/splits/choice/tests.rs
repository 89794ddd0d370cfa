use super::*;
use crate::partitions::{SplitRecord, StoredPartition};
use crate::rules::LabelledNode;
use crate::splits::HotPartition;
use crate::testing::{MemoryCatalog, Rng, node_record};

const TIMING: SplitTiming = SplitTiming::new(0, 0);

fn table(partitions: u32) -> TableRecord {
    MemoryCatalog::default().create_table(1, partitions)
}

/// A chooser after some surveys of two nodes. The first one serves these hashes.
fn heated(table: &TableRecord, hash: fn(u64) -> u64, busy: [u32; 2], surveys: usize) -> Chooser {
    let samples = (0..100).map(|it| (table.partitions[0].group, hash(it))).collect();
    let hottest = HotPartition::find(samples, |_| true);
    let survey = |busy_percent, hottest| NodeSurvey { busy_percent, hottest, large: Vec::new() };
    let nodes = [(NodeId(1), survey(busy[0], hottest)), (NodeId(2), survey(busy[1], None))].into();
    let mut chooser = Chooser::default();
    (0..surveys).for_each(|_| chooser.set_surveys(&nodes, Duration::ZERO));
    chooser.apply_rule(&Rule::default(), &mirror_of(table));
    chooser
}

fn mirror_of(table: &TableRecord) -> TableMirror {
    let mut mirror = TableMirror::default();
    mirror.set(&table.name, Some(table.clone()));
    mirror
}

/// Records the table's split with this `number`.
fn apply(table: &mut TableRecord, Choice { parent, hash, reason }: Choice, number: u64) {
    let partition = table.current(parent).expect("a partition").clone();
    let children = [0, 1].map(|it| GroupId((1 << 32) + 2 * number + it));
    let (members, streams) = (partition.members.clone(), Vec::new());
    let split = SplitRecord { hash, children, index: 1, members, streams, reason, time_ms: 0 };
    table.apply([StoredPartition { partition, split: Some(split) }]);
}

#[test]
fn doubling_splits_each_partition_once_whatever_its_width() {
    let mut table = table(1);
    let parent = table.partitions[0].group;
    apply(&mut table, Choice { parent, hash: 100, reason: SplitReason::Load }, 1);
    for number in 2..4 {
        let before = table.clone();
        table.lineage.state.request_partitions(&before, 4);
        let choice = wanted(&table)[0];
        apply(&mut table, choice, number);
    }
    assert_eq!(wanted(&table), []);
    assert!(table.partitions.iter().all(|it| it.generation == 3));
}

#[test]
fn wanted_partitions_get_equal_ranges_in_any_order_of_splits() {
    for seed in 0..20 {
        let (mut table, mut rng) = (table(1), Rng(seed));
        table.lineage.state.wanted_partitions = Some(64);
        for number in 1..64 {
            let choices = wanted(&table);
            apply(&mut table, choices[rng.below(choices.len())], number);
        }
        assert_eq!(wanted(&table), []);
        let mut widths = table.partitions.iter().map(|it| it.last_hash - it.first_hash);
        assert!(widths.all(|width| width == u64::MAX / 64), "seed {seed}");
    }
}

#[test]
fn lasting_load_splits_at_the_median_if_another_node_has_capacity() {
    let chosen = |partitions, busy, surveys| {
        let table = table(partitions);
        let choices =
            heated(&table, |it| it, busy, surveys).choose(&table, &TIMING, Duration::ZERO);
        choices.first().map(|it| (it.hash, it.reason))
    };
    assert_eq!(chosen(7, [90, 10], 3), Some((50, SplitReason::Load)));
    assert_eq!(chosen(8, [90, 10], 3), None, "four partitions for each node");
    assert_eq!(chosen(1, [90, 10], 2), None, "a burst");
    assert_eq!(chosen(1, [90, 70], 3), None, "no capacity");
    assert_eq!(chosen(1, [60, 10], 3), None, "not saturated");
}

#[test]
fn load_splits_only_if_the_node_with_capacity_may_lead() {
    for (placement, zone, label, is_dedicated, count) in [
        (r#""leader_zone":"zone-1""#, "zone-1", "eu", false, 1),
        (r#""leader_zone":"zone-1""#, "zone-2", "eu", false, 0),
        (r#""label":"eu""#, "zone-2", "eu", true, 1),
        (r#""label":"eu""#, "zone-2", "us", false, 0),
        ("", "zone-2", "eu", true, 0),
    ] {
        let options = Some(format!(r#"{{"placement":{{{placement}}}}}"#));
        let table = TableRecord { options, ..table(1) };
        let mut nodes = [1, 2, 3].map(node_record).map(LabelledNode::without_labels);
        (nodes[1].zone, nodes[1].labels.is_dedicated) = (zone.to_owned(), is_dedicated);
        nodes[1].labels.names.insert(label.to_owned());
        let mut chooser = heated(&table, |it| it, [90, 10], 3);
        chooser.apply_rule(&Rule::new(&nodes, false), &mirror_of(&table));
        let choices = chooser.choose(&table, &TIMING, Duration::ZERO);
        assert_eq!(choices.len(), count, "{placement} {zone} {label}");
    }
}

#[test]
fn one_hot_key_is_reported_and_causes_no_split() {
    let table = table(1);
    let chooser = heated(&table, |it| it.max(0x40), [90, 10], 3);
    assert_eq!(chooser.choose(&table, &TIMING, Duration::ZERO), []);
    assert!(chooser.problem(&table, &TIMING).is_some_and(|it| it.contains("0040")));
}

#[test]
fn a_refused_partition_pauses_and_is_reported() {
    let (mut table, mut chooser) = (table(1), Chooser::default());
    let (parent, at) = (table.partitions[0].group, Duration::from_secs);
    let survey = NodeSurvey { large: vec![parent], ..NodeSurvey::default() };
    chooser.set_surveys(&[(NodeId(1), survey)].into(), at(0));
    for (second, is_reported) in [(0, false), (10, true)] {
        chooser.record_answer(parent, &SplitAnswer::Refused(SplitRefusal::Locked), at(second));
        assert_eq!(chooser.problem(&table, &TIMING).is_some(), is_reported);
    }
    assert_eq!([39, 40].map(|it| chooser.choose(&table, &TIMING, at(it)).len()), [0, 1]);
    table.lineage.state.is_manual = true;
    assert_eq!(chooser.choose(&table, &TIMING, at(40)), []);
    assert_eq!(chooser.problem(&table, &TIMING), None);
}

#[test]
fn a_cluster_stops_splitting_at_100_000_partitions() {
    let mut table = crate::testing::MemoryCatalog::default().create_table(1, 1);
    table.lineage.state.wanted_partitions = Some(2);
    let (mut chooser, timing) = (Chooser::default(), SplitTiming::new(0, 0));
    for (count, is_full) in [(99_999, false), (100_000, true)] {
        chooser.set_cluster_partitions(count);
        assert_eq!(chooser.choose(&table, &timing, Duration::ZERO).is_empty(), is_full);
        assert_eq!(chooser.problem(&table, &timing).is_some(), is_full);
    }
}
