use super::*;
use crate::indexes::IndexOf;
use crate::options::restore::Overrides;
use crate::placement::{candidates, place_by};
use crate::testing::{MemoryCatalog, Rng, node_record, run};

fn placement(label: Option<&str>, zone: Option<&str>) -> TablePlacement {
    TablePlacement { label: label.map(str::to_owned), leader_zone: zone.map(str::to_owned) }
}

/// A table on the nodes 1 to 3, with the label `eu` and its leaders in `zone-0`.
fn confined_table() -> TableRecord {
    let options = Some(r#"{"placement":{"label":"eu","leader_zone":"zone-0"}}"#.to_owned());
    TableRecord { options, ..MemoryCatalog::default().create_table(1, 1) }
}

#[test]
fn a_new_table_meets_its_rule_unless_no_choice_of_nodes_does() {
    let mut placed_count = 0;
    for seed in 0..300 {
        let mut rng = Rng(seed);
        let mut nodes: Vec<NodeRecord> = (1..=8).map(node_record).collect();
        for node in &mut nodes {
            node.zone = ["", "a", "a", "b", "b", "c", "d"][rng.below(7)].to_owned();
            if rng.below(3) > 0 {
                node.labels.names.insert("eu".to_owned());
                node.labels.is_dedicated = rng.below(3) == 0;
            }
            assert_eq!(NodeRecord::from_item(&node.to_item()).as_ref(), Ok(&*node));
        }
        let (copies, label) = ([1_u8, 3, 5][rng.below(3)], [None, Some("eu")][rng.below(2)]);
        let is_allowed = |node: &NodeRecord| match label {
            Some(label) => node.labels.names.contains(label),
            None => !node.labels.is_dedicated,
        };
        let is_valid = |chosen: &[&NodeRecord]| {
            chosen.len() == usize::from(copies)
                && chosen.iter().all(|node| {
                    let in_zone = chosen.iter().filter(|it| it.zone == node.zone).count();
                    is_allowed(node)
                        && !node.zone.is_empty()
                        && (copies == 1 || 2 * in_zone < chosen.len())
                })
        };
        let is_possible = (0..256_u32).any(|bits| {
            is_valid(&Vec::from_iter(nodes.iter().filter(|it| (bits >> (it.id.0 - 1)) & 1 == 1)))
        });
        let rule = Rule::new(&nodes, true).with(placement(label, Some("b")));
        assert_eq!(rule.initial_copies(copies).is_ok(), is_possible, "seed {seed}");
        let Ok(factor) = rule.initial_copies(copies) else { continue };
        let can_lead = nodes.iter().any(|node| node.zone == "b" && is_allowed(node));
        assert_eq!(rule.check_leader_zone().is_ok(), can_lead, "seed {seed}");
        // Zone c is down.
        let all = nodes.iter().map(|node| (node.id, node.zone.clone(), node.zone != "c"));
        for partition in place_by(&rule, 1, 4, factor, candidates(&[], &[], all)) {
            let chosen =
                Vec::from_iter(partition.members.iter().map(|it| &nodes[it.node.0 as usize - 1]));
            assert!(is_valid(&chosen), "seed {seed}: {chosen:?}");
            assert_eq!(chosen[0].zone == "b", can_lead, "seed {seed}");
        }
        placed_count += 1;
    }
    assert!((50..290).contains(&placed_count), "{placed_count}");
}

#[test]
fn each_violation_is_listed() {
    let names = |nodes: &[NodeRecord], is_strict: bool, tables: &[TableRecord]| {
        let found = violations(&Rule::new(nodes, is_strict), tables.iter());
        Vec::from_iter(found.iter().map(|it| it.kind.name())).join(" ")
    };
    let mut nodes = [1, 2, 3].map(node_record);
    let plain = [TableRecord { options: None, ..confined_table() }];
    assert_eq!(names(&nodes, true, &plain), "");
    (nodes[1].zone, nodes[2].zone) = ("zone-1".to_owned(), String::new());
    assert_eq!(names(&nodes, false, &plain), "");
    assert_eq!(names(&nodes, true, &plain), "zone_majority no_zone");
    nodes[0].labels = NodeLabels { names: ["eu".to_owned()].into(), is_dedicated: true };
    nodes[1].labels.names.insert("eu".to_owned());
    assert_eq!(names(&nodes, false, &plain), "dedicated_node");
    let mut index = TableRecord { id: 2, options: None, ..confined_table() };
    index.settings.index_of = Some(IndexOf { table_id: 1, begun_ms: 0 });
    let expected = "missing_label leader_zone missing_label leader_zone";
    assert_eq!(names(&nodes, false, &[confined_table(), index]), expected);
}

#[test]
fn the_last_nodes_with_a_label_are_not_drained() {
    let (mut nodes, tables) = ([1, 2, 3, 4].map(node_record), [confined_table()]);
    let drain = |nodes: &[NodeRecord], node: u64| {
        Rule::new(nodes, false).check_drain(NodeId(node), tables.iter(), 3)
    };
    for node in &mut nodes {
        node.labels.names.insert("eu".to_owned());
    }
    assert_eq!(drain(&nodes, 1), Ok(()));
    nodes[3].labels.names.clear();
    let error = drain(&nodes, 1).expect_err("no node can replace it");
    assert!(
        error.message().contains("music has 2 of the 3 active nodes with the label eu"),
        "{error}"
    );
    assert_eq!(drain(&nodes, 4), Ok(()));
}

#[test]
fn a_restore_keeps_the_placement() {
    let mut table = confined_table();
    Overrides::default().apply(&mut table).expect("nothing is overridden");
    assert_eq!(TablePlacement::of(&table), Ok(placement(Some("eu"), Some("zone-0"))));
}

#[test]
fn copies_and_strict_zones_do_not_overwrite_each_other() {
    let catalog = MemoryCatalog::default();
    let client = catalog.client();
    run(client.set_strict_zones(true));
    assert_eq!(run(client.copies()), None);
    run(client.set_copies(5));
    assert_eq!(run(client.replication()), Replication { copies: Some(5), strict_zones: true });
    run(client.set_strict_zones(false));
    assert_eq!(run(client.replication()), Replication { copies: Some(5), strict_zones: false });
}

#[test]
fn invalid_labels_are_refused() {
    assert_eq!(placement(Some("example.com/tenant=a_1"), None).validate(), Ok(()));
    for label in ["", "a,b", "é", "a".repeat(64).as_str()] {
        assert!(placement(Some(label), None).validate().is_err(), "{label}");
    }
    let names = (0..=LABELS_MAX).map(|it| it.to_string()).collect();
    assert!(NodeLabels { names, is_dedicated: false }.validate().is_err());
    assert!(NodeLabels { is_dedicated: true, ..NodeLabels::default() }.validate().is_err());
}
