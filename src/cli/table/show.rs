//! Prints the description of a table.

use serde_json::{Value, json};
use stator_client::{IndexProjection, IndexStatus, KeyType, TableDescription};
use stator_model::schema::{ReplicaDescription, ReplicaStatus};
use stator_proto::v1::TableCopies;

use crate::cli::copies;
use crate::cli::output::{Failure, Format, Output, note, print, print_columns};

/// Formats an index projection as on the command line, such as `/KEYS_ONLY`.
fn has(projection: &IndexProjection) -> String {
    match projection {
        IndexProjection::All => String::new(),
        IndexProjection::KeysOnly => "/KEYS_ONLY".to_owned(),
        IndexProjection::Include(names) => format!("/INCLUDE:{}", names.join("+")),
    }
}

/// Prints a table's description.
pub(super) fn show(table: &TableDescription, output: Output) -> Result<(), Failure> {
    print_description(&to_json(table), output)
}

/// Prints a table's description with its replica counts, if known, and advice about missing
/// replicas.
pub(super) fn show_with_copies(
    table: &TableDescription,
    counted: Option<&TableCopies>,
    output: Output,
) -> Result<(), Failure> {
    print_description(&copies::with_numbers(to_json(table), counted), output)?;
    copies::advice(counted).into_iter().for_each(note);
    Ok(())
}

fn to_json(table: &TableDescription) -> Value {
    let key_type = |kind| match kind {
        KeyType::S => "S",
        KeyType::N => "N",
        KeyType::B => "B",
    };
    let key = |key: &stator_model::schema::KeyAttribute| {
        format!("{}:{}", key.name, key_type(key.key_type))
    };
    let indexes = table.key_schema.local_indexes.iter();
    let indexes: Vec<_> = indexes
        .map(|index| format!("{}={}{}", index.name, key(&index.sort), has(&index.projection)))
        .collect();
    let global = table.global_indexes.iter().map(|described| {
        let partition: Vec<_> = described.index.partition_keys().map(key).collect();
        let sorts = described.index.sort_keys().map(|sort| format!(",{}", key(sort)));
        let status = match described.status {
            IndexStatus::Active => String::new(),
            // Show the entry count as the progress of the backfill.
            IndexStatus::Creating => {
                format!(" (CREATING, {} entries so far)", described.item_count)
            }
            other => format!(" ({})", other.name()),
        };
        let (name, sorts) = (&described.index.name, sorts.collect::<String>());
        format!("{name}={}{sorts}{}{status}", partition.join("+"), has(&described.index.projection))
    });
    let region = |replica: &ReplicaDescription| match replica.status {
        ReplicaStatus::Active => replica.region_name.clone(),
        other => format!("{} ({})", replica.region_name, other.name()),
    };
    json!({
        "name": table.table_name,
        "id": table.table_id,
        "status": table.status.name(),
        "key": key(&table.key_schema.partition),
        "sort": table.key_schema.sort.as_ref().map(key),
        "local_indexes": indexes,
        "global_indexes": global.collect::<Vec<_>>(),
        "partitions": table.partitions,
        "items": table.item_count,
        "bytes": table.size_bytes,
        "created_ms": table.created_ms,
        "deletion_protection": table.deletion_protection,
        "regions": table.replicas.iter().map(region).collect::<Vec<_>>(),
        "stream": table.latest_stream.as_ref().filter(|it| it.is_on).map(|it| it.view.name()),
    })
}

fn print_description(fields: &Value, output: Output) -> Result<(), Failure> {
    if output.json(Format::Text) {
        return print(fields);
    }
    // The most important fields come first.
    let first = ["name", "status", "key", "sort", "partitions", "items", "bytes"];
    let rest = [
        "local_indexes",
        "global_indexes",
        "regions",
        "stream",
        "deletion_protection",
        "created_ms",
        "id",
    ];
    let text = |value: &Value| match value {
        Value::String(text) => text.clone(),
        Value::Null => "-".to_owned(),
        Value::Array(all) if all.is_empty() => "-".to_owned(),
        Value::Array(all) => all.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    };
    // One index per line, because they are long.
    let rows = |name: &'static str| {
        let (value, has_lines) = (&fields[name], name.ends_with("_indexes"));
        let lines = match value.as_array().filter(|all| has_lines && !all.is_empty()) {
            Some(all) => all.iter().map(text).collect(),
            None => vec![text(value)],
        };
        let names = std::iter::once(name).chain(std::iter::repeat(""));
        names.zip(lines).map(|(name, line)| [name.to_owned(), line])
    };
    let copies = copies::FIELDS.into_iter().filter(|name| fields.get(name).is_some());
    print_columns(&first.into_iter().chain(copies).chain(rest).flat_map(rows).collect::<Vec<_>>())
}
