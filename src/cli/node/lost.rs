//! `stator node remove --lost`: names the data that may be lost, asks, and removes the nodes (R33).

use std::collections::BTreeMap;

use stator_proto::v1::LostPartition;

use super::progress::follow_replacement;
use crate::cli::copies::list_nodes;
use crate::cli::endpoints::Connection;
use crate::cli::output::{Failure, Question, print};

pub(super) async fn remove(
    connection: &Connection,
    nodes: &[u64],
    is_confirmed: bool,
) -> Result<(), Failure> {
    let request = async |accepted: Option<&[LostPartition]>| {
        let lost = connection.transport.remove_lost_nodes(nodes, accepted).await;
        lost.map_err(|error| connection.cluster_failure(error))
    };
    let names = list_nodes(nodes);
    let shown = request(None).await?;
    losses(&shown).into_iter().try_for_each(print)?;
    if !is_confirmed {
        let question = Question {
            text: format!("A removed node can never return with its data. Remove {names}?"),
            what: "to remove the nodes",
            declined: "nothing was changed",
        };
        question.ask()?;
    }
    let restored = request(Some(&shown)).await;
    let restored = restored.map_err(|failure| failure.and("The command can be repeated."))?;
    print(format_args!("removed {names}, and restored {} partitions", restored.len()))?;
    for node in nodes {
        follow_replacement(connection, *node).await?;
    }
    Ok(())
}

/// Describes what each table loses.
fn losses(partitions: &[LostPartition]) -> Vec<String> {
    if partitions.is_empty() {
        return vec!["All partitions have a quorum without these nodes: no data is lost.".into()];
    }
    // The groups by table, and by whether they have a surviving replica. The catalog's group is 0.
    let mut groups: BTreeMap<(String, bool), Vec<u64>> = BTreeMap::new();
    for LostPartition { table_name, group, survivor_node_id } in partitions {
        let name = if *group == 0 { String::new() } else { table_name.clone() };
        groups.entry((name, survivor_node_id.is_some())).or_default().push(*group);
    }
    let lines = groups.into_iter().map(|((name, has_survivor), groups)| match groups.len() {
        _ if name.is_empty() => {
            "the catalog: the latest changes of tables and nodes may be lost".to_owned()
        }
        count if has_survivor => {
            format!("table {name}: the latest writes to {count} partitions may be lost")
        }
        count => format!("table {name}: ALL ITEMS of {count} partitions are lost"),
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_items_are_told_apart_from_lost_writes() {
        let lost = |name: &str, group, survivor_node_id| LostPartition {
            table_name: name.to_owned(),
            group,
            survivor_node_id,
        };
        let partitions = [
            lost("music", 7, Some(1)),
            lost("music", 8, None),
            lost("music", 9, Some(4)),
            lost("stator.catalog", 0, Some(1)),
        ];
        let expected = [
            "the catalog: the latest changes of tables and nodes may be lost",
            "table music: ALL ITEMS of 1 partitions are lost",
            "table music: the latest writes to 2 partitions may be lost",
        ];
        assert_eq!(losses(&partitions), expected);
    }
}
