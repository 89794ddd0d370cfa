//! Prints how many copies (replicas) each table has, as counted by the server, and how to restore missing ones.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use stator_client::GrpcTransport;
use stator_proto::v1::{ClusterCopies, TableCopies};

use super::endpoints::Connection;
use super::output::{Failure, note, print, print_columns};

/// The JSON field names for a table's replica counts.
pub(super) const FIELDS: [&str; 3] = ["copies", "copies_wanted", "losses_survived"];

const OLD_NODE: &str = "the number of copies is unknown: the answering node runs an older version. Upgrade it, or name an upgraded node in --endpoints";
const NO_TABLES: &str =
    "the copies of the tables are unknown: the catalog did not answer in time. Try again";

/// Adds a table's replica counts to a JSON object. They are null if `table` is `None`.
pub(super) fn with_numbers(mut object: Value, table: Option<&TableCopies>) -> Value {
    let numbers = table.map(|it| [it.copies, it.copies_wanted, it.losses_survived]);
    for (position, name) in FIELDS.into_iter().enumerate() {
        object[name] = json!(numbers.map(|numbers| numbers[position]));
    }
    object
}

/// Describes the copies of a table in `stator status`.
pub(super) fn to_json(table: &TableCopies) -> Value {
    let object =
        json!({ "name": table.table_name, "under_replicated": is_under_replicated(table) });
    with_numbers(object, Some(table))
}

/// Fetches a table's replica counts. If the cluster cannot report them, prints the reason and returns `None`.
pub(super) async fn read(connection: &Connection, table_id: u32) -> Option<TableCopies> {
    let transport =
        GrpcTransport::builder().endpoints(connection.endpoints.clone()).build().ok()?;
    let cluster = transport.describe_cluster().await;
    let cluster = cluster
        .map_err(|error| note(format_args!("the number of copies is unknown: {error}")))
        .ok()?;
    let copies = require_complete(cluster.copies.as_ref()).map_err(note).ok()?;
    copies.tables.iter().find(|table| table.table_id == table_id).cloned()
}

/// Returns the cluster's replica counts. Fails if the node is too old to report them, or could not list the tables.
pub(super) fn require_complete(copies: Option<&ClusterCopies>) -> Result<&ClusterCopies, Failure> {
    let copies = copies.ok_or_else(|| Failure::refused(OLD_NODE))?;
    if copies.tables_known { Ok(copies) } else { Err(Failure::unavailable(NO_TABLES)) }
}

const fn is_under_replicated(table: &TableCopies) -> bool {
    table.copies < table.copies_wanted && !table.in_transition
}

/// Succeeds only if the catalog and all tables are known to have all their copies.
pub(super) fn check(copies: Option<&ClusterCopies>) -> Result<(), Failure> {
    let copies = require_complete(copies)?;
    let count = copies.tables.iter().filter(|table| is_under_replicated(table)).count();
    let tables = format!("{count} of {} tables", copies.tables.len());
    let what = match (copies.catalog.as_ref().is_some_and(is_under_replicated), count) {
        (false, 0) => return Ok(()),
        (false, _) => tables,
        (true, 0) => "the catalog".to_owned(),
        (true, _) => format!("the catalog and {tables}"),
    };
    Err(Failure::under_replicated(format!("under-replicated: {what}")))
}

/// Prints the copies of the catalog and of all tables, with advice.
pub(super) fn print_all(copies: Option<&ClusterCopies>) -> Result<(), Failure> {
    let Some(copies) = copies else { return print(OLD_NODE) };
    let row = |name: &str, table: &TableCopies| {
        let state = match is_under_replicated(table) {
            true => "under-replicated",
            false if table.in_transition => "being created or deleted",
            false => "ok",
        };
        let count = format!("{} of {}", table.copies, table.copies_wanted);
        [name.to_owned(), count, table.losses_survived.to_string(), state.to_owned()]
    };
    let mut rows = vec![["TABLE", "COPIES", "LOSSES SURVIVED", "STATE"].map(str::to_owned)];
    rows.extend(copies.catalog.iter().map(|catalog| row("(catalog)", catalog)));
    rows.extend(copies.tables.iter().map(|table| row(&table.table_name, table)));
    print_columns(&rows)?;
    advice(copies.catalog.iter().chain(&copies.tables)).into_iter().try_for_each(print)?;
    if copies.tables_known { Ok(()) } else { print(NO_TABLES) }
}

/// Returns one line for each cause of missing copies, with its solution.
pub(super) fn advice<'a>(tables: impl IntoIterator<Item = &'a TableCopies>) -> Vec<String> {
    let tables: Vec<_> = tables.into_iter().filter(|table| is_under_replicated(table)).collect();
    let nodes = |of: fn(&TableCopies) -> &[u64]| {
        tables.iter().flat_map(|table| of(table)).collect::<BTreeSet<_>>()
    };
    let mut lines = Vec::new();
    for node in nodes(|table| &table.silent_node_ids) {
        lines.push(format!(
            "WARNING: the copies on node {node} cannot be reached: start node {node}. If its disk is lost, see \"A node is lost for good\" in \
             docs/operations/recovery.md"
        ));
    }
    for node in nodes(|table| &table.damaged_node_ids) {
        lines.push(format!(
            "WARNING: node {node} has stopped or suspect replicas: restart it once with --rebuild-engine. This needs a majority of the copies on \
             other nodes: see \"A node's data is damaged\" in docs/operations/recovery.md"
        ));
    }
    for node in nodes(|table| &table.lacking_node_ids) {
        lines.push(format!("WARNING: node {node} has replicas that lack data: wait until they have caught up. If its disk is full, free space"));
    }
    if tables.iter().any(|table| table.replicas_differ) {
        lines.push("WARNING: some replicas are damaged or differ, and no majority agrees: `stator admin verify` names them".to_owned());
    }
    if tables.iter().any(|table| table.too_few_replicas) {
        lines.push(
            "WARNING: fewer than three nodes founded this cluster, and nodes that join add no copies: start a new cluster with three \
             --initial-nodes, and copy the tables with `stator dump` and `stator load`. See \"Number of copies\" in docs/operations/deploy.md"
                .to_owned(),
        );
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(copies: u32) -> TableCopies {
        TableCopies { copies, copies_wanted: 3, ..TableCopies::default() }
    }

    #[test]
    fn the_check_passes_only_if_all_copies_are_known_to_exist() {
        let code = |catalog, table, tables_known| {
            let copies = ClusterCopies {
                catalog: Some(catalog),
                tables: vec![table],
                tables_known,
                copies_setting: 3,
            };
            check(Some(&copies)).map_err(|failure| failure.code())
        };
        assert_eq!(code(table(3), table(3), true), Ok(()));
        assert_eq!(code(table(3), TableCopies { in_transition: true, ..table(0) }, true), Ok(()));
        assert_eq!(code(table(2), table(3), true), Err(5));
        assert_eq!(code(table(3), table(2), true), Err(5));
        assert_eq!(code(table(3), table(3), false), Err(3));
        assert_eq!(check(None).map_err(|failure| failure.code()), Err(1), "an older node");
    }

    #[test]
    fn each_cause_is_reported_once_with_its_solution() {
        let table = TableCopies {
            silent_node_ids: vec![1],
            damaged_node_ids: vec![2],
            lacking_node_ids: vec![3],
            replicas_differ: true,
            too_few_replicas: true,
            ..table(0)
        };
        let lines = advice([&table, &table]);
        let solutions = ["start node 1", "--rebuild-engine", "wait", "admin verify", "stator dump"];
        assert_eq!(lines.len(), solutions.len());
        assert!(lines.iter().zip(solutions).all(|(line, it)| line.contains(it)), "{lines:?}");
        assert!(advice([&TableCopies { in_transition: true, ..table }]).is_empty());
    }
}
