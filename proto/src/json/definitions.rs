//! Writes the definitions of keys and indexes as DynamoDB's API has them.

use serde_json::{Value, json};
use stator_model::api::ImportTable;
use stator_model::schema::{GlobalIndex, IndexProjection, KeyAttribute};
use stator_model::vector::VectorIndex;

/// Adds the attributes that a list of `AttributeDefinitions` lacks.
pub fn add_attributes<'a>(list: &mut Vec<Value>, keys: impl Iterator<Item = &'a KeyAttribute>) {
    for key in keys {
        let kind = key.key_type.attribute_type().name();
        let definition = json!({"AttributeName": key.name, "AttributeType": kind});
        if !list.contains(&definition) {
            list.push(definition);
        }
    }
}

/// Writes a `KeySchema`.
pub fn key_schema<'a>(
    partition: impl Iterator<Item = &'a KeyAttribute>,
    sort: impl Iterator<Item = &'a KeyAttribute>,
) -> Value {
    let partition = partition.map(|key| (key, "HASH"));
    let keys = partition.chain(sort.map(|key| (key, "RANGE")));
    keys.map(|(key, kind)| json!({"AttributeName": key.name, "KeyType": kind})).collect()
}

/// Writes a `Projection`.
pub fn projection(projection: &IndexProjection) -> Value {
    let mut written = json!({"ProjectionType": projection.name()});
    if let IndexProjection::Include(names) = projection {
        written["NonKeyAttributes"] = json!(names);
    }
    written
}

/// Writes an element of `VectorIndexes`.
pub fn vector_index(index: &VectorIndex) -> Value {
    let mut written = json!({
        "IndexName": index.name,
        "VectorAttribute": {"AttributeName": index.attribute},
        "Dimensions": index.dimensions,
        "DistanceFunction": index.distance.name(),
        "Projection": projection(&index.projection),
    });
    let schema = Vec::from_iter(index.schema_attributes().map(|key| {
        let kind = if index.hash.as_ref() == Some(key) { "HASH" } else { "INLINE_FILTER" };
        json!({"AttributeName": key.name, "SearchSchemaElementType": kind})
    }));
    if !schema.is_empty() {
        written["SearchSchema"] = schema.into();
    }
    written
}

/// Writes the `TableCreationParameters` of an import.
pub fn table_parameters(import: &ImportTable) -> Value {
    let (table, schema, mut types) = (&import.table, &import.table.key_schema, Vec::new());
    add_attributes(&mut types, schema.own_keys());
    add_attributes(&mut types, table.global_indexes.iter().flat_map(GlobalIndex::keys));
    add_attributes(
        &mut types,
        import.vector_indexes.iter().flat_map(VectorIndex::schema_attributes),
    );
    let global = Vec::from_iter(table.global_indexes.iter().map(|index| {
        json!({
            "IndexName": index.name,
            "KeySchema": key_schema(index.partition_keys(), index.sort_keys()),
            "Projection": projection(&index.projection),
        })
    }));
    let vector = Vec::from_iter(import.vector_indexes.iter().map(vector_index));
    json!({
        "TableName": table.table_name,
        "KeySchema": key_schema(schema.partition_keys(), schema.sort_keys()),
        "AttributeDefinitions": types,
        "GlobalSecondaryIndexes": (!global.is_empty()).then_some(&global),
        "VectorIndexes": (!vector.is_empty()).then_some(&vector),
    })
}
