use stator_consensus::GroupId;
use wire::ReplicaRole::{Follower, Lacking, Stopped};

use super::*;
use crate::catalog::table::Table;

/// A table with one partition on the first `members` nodes.
fn table(name: &str, group: u64, members: u64) -> TableRecord {
    let mut table = Table::catalog(&(1..=members).map(NodeId).collect::<Vec<_>>()).record;
    table.name = name.to_owned();
    table.partitions[0].group = GroupId(group);
    table
}

/// The reports of the first `nodes` nodes, with healthy replicas of the groups 0 to 3.
fn healthy(nodes: u64) -> Statuses {
    let status = |group| wire::GroupStatus { group, role: Follower.into(), ..Default::default() };
    (1..=nodes).map(|node| (NodeId(node), (0..4).map(status).collect())).collect()
}

fn replica(statuses: &mut Statuses, node: u64, group: usize) -> &mut wire::GroupStatus {
    &mut statuses.get_mut(&NodeId(node)).expect("the node answers")[group]
}

fn count(records: &[TableRecord], nodes: usize, statuses: &Statuses) -> Vec<v1::TableCopies> {
    count_copies(&table("catalog", 0, 3), Some(records), nodes, statuses).tables
}

fn numbers(table: &v1::TableCopies) -> [u32; 3] {
    [table.copies, table.copies_wanted, table.losses_survived]
}

#[test]
fn the_numbers_depend_on_members_nodes_and_answers() {
    for (members, nodes, answering, expected, too_few) in [
        (1, 1, 1, [1, 1, 0], false),
        (1, 2, 2, [1, 2, 0], true),
        (2, 5, 5, [2, 3, 0], true),
        (3, 5, 3, [3, 3, 1], false),
        (3, 3, 2, [2, 3, 0], false),
        (3, 1, 1, [1, 3, 0], false),
    ] {
        let counted = &count(&[table("music", 1, members)], nodes, &healthy(answering))[0];
        assert_eq!((numbers(counted), counted.too_few_replicas), (expected, too_few));
        assert_eq!(counted.silent_node_ids, (answering + 1..=members).collect::<Vec<_>>());
    }
}

#[test]
fn stopped_suspect_and_empty_replicas_are_not_copies() {
    let mut statuses = healthy(3);
    replica(&mut statuses, 1, 1).set_role(Stopped);
    replica(&mut statuses, 2, 1).set_role(Lacking);
    let third = replica(&mut statuses, 3, 1);
    (third.compared_at, third.differs, third.suspects) = (9, true, 0b100);
    let counted = &count(&[table("music", 1, 3)], 3, &statuses)[0];
    assert_eq!(numbers(counted), [0, 3, 0]);
    assert_eq!(counted.damaged_node_ids, [1, 3]);
    assert_eq!(counted.lacking_node_ids, [2]);
}

#[test]
fn a_table_includes_its_indexes_unless_they_are_in_transition() {
    let mut statuses = healthy(3);
    replica(&mut statuses, 2, 3).set_role(Stopped);
    let mut records = [table("music", 1, 3), table("music2", 2, 3), table("music:by-year", 3, 3)];
    let counted = count(&records, 3, &statuses);
    assert_eq!(counted.iter().map(numbers).collect::<Vec<_>>(), [[2, 3, 0], [3, 3, 1]]);
    for status in [TableStatus::Creating, TableStatus::Deleting] {
        (records[1].status, records[2].status) = (status, status);
        let counted = count(&records, 3, &statuses);
        assert_eq!(numbers(&counted[0]), [3, 3, 1]);
        assert!(!counted[0].in_transition && counted[1].in_transition);
    }
}

#[test]
fn an_unreadable_catalog_is_still_counted() {
    let counted = count_copies(&table("catalog", 0, 3), None, 3, &healthy(1));
    assert!(!counted.tables_known);
    assert_eq!(counted.catalog.as_ref().map(numbers), Some([1, 3, 0]));
}

#[test]
fn replicas_that_lag_or_differ_without_a_majority_are_not_copies() {
    let mut statuses = healthy(3);
    for node in [1, 2] {
        replica(&mut statuses, node, 1).applied_index = LAG_MAX;
    }
    replica(&mut statuses, 2, 1).cannot_apply = true;
    let compared = replica(&mut statuses, 1, 2);
    (compared.compared_at, compared.differs) = (9, true);
    let counted = count(&[table("lags", 1, 3), table("varies", 2, 3)], 3, &statuses);
    assert_eq!(counted.iter().map(numbers).collect::<Vec<_>>(), [[1, 3, 0]; 2]);
    assert_eq!(counted[0].lacking_node_ids, [2, 3]);
    assert!(!counted[0].replicas_differ && counted[1].replicas_differ);
}
