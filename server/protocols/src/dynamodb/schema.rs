//! Parses the key schemas and indexes in requests. The checks run in the same order as in DynamoDB.

use std::collections::BTreeSet;

pub(super) use stator_model::error::invalid_parameter as invalid;
use stator_model::limits::INDEX_KEY_ATTRIBUTES_MAX;
use stator_model::schema::{
    GlobalIndex, IndexProjection, KeyAttribute, KeySchema, KeyType, LocalIndex, MoreKeys,
};
use stator_model::vector::VectorIndex;
use stator_model::{Error, Result};

use super::fields::Fields;

fn invalid_schema(problem: &str) -> Error {
    Error::validation(format!("Invalid KeySchema: {problem}"))
}

/// The request's `AttributeDefinitions`. Each has a flag that is set once a key schema uses it.
pub(super) struct Definitions(Vec<(KeyAttribute, bool)>);

impl Definitions {
    pub(super) fn take(fields: &mut Fields<'_>) -> Result<Self> {
        let definitions = fields.structures("AttributeDefinitions").map(|mut fields| {
            let key_type = match fields.text("AttributeType").as_deref() {
                Some("N") => KeyType::N,
                Some("B") => KeyType::B,
                _ => KeyType::S,
            };
            let name = fields.text("AttributeName").unwrap_or_default();
            (KeyAttribute { name, key_type }, false)
        });
        let definitions: Vec<(KeyAttribute, bool)> = definitions.collect();
        let names = definitions.iter().map(|(attribute, _)| attribute.name.as_str());
        match first_duplicate(names) {
            Some(name) => Err(Error::validation(format!("Attribute Name is duplicated: {name}"))),
            None => Ok(Self(definitions)),
        }
    }

    /// Takes the `KeySchema` of a new table.
    pub(super) fn of_table(
        &mut self,
        fields: &mut Fields<'_>,
        has_indexes: bool,
    ) -> Result<KeySchema> {
        let (partition, sort) = self.pair(fields)?;
        if !has_indexes && self.0.len() != 1 + usize::from(sort.is_some()) {
            return Err(invalid(
                "Number of attributes in KeySchema does not exactly match number of attributes defined in \
                 AttributeDefinitions",
            ));
        }
        Ok(KeySchema::new(partition, sort))
    }

    /// Parses the `KeySchema` of a table or local index: one partition key attribute and an
    /// optional sort key attribute.
    fn pair(&mut self, fields: &mut Fields<'_>) -> Result<(KeyAttribute, Option<KeyAttribute>)> {
        let keys = self.keys(fields)?;
        match keys.as_slice() {
            [(partition, true)] => Ok((partition.clone(), None)),
            [(partition, true), (sort, false)] => Ok((partition.clone(), Some(sort.clone()))),
            // The shape check has already refused more than two elements.
            _ => Err(invalid_schema("The second KeySchemaElement is not a RANGE key type")),
        }
    }

    /// Takes a `KeySchema`, which must begin with a `HASH` element. Returns each attribute, and
    /// whether it is part of the partition key.
    fn keys(&mut self, fields: &mut Fields<'_>) -> Result<Vec<(KeyAttribute, bool)>> {
        let elements = fields.structures("KeySchema").map(|mut element| {
            let is_partition = element.is("KeyType", "HASH");
            (element.text("AttributeName").unwrap_or_default(), is_partition)
        });
        let elements: Vec<_> = elements.collect();
        if elements.len() > self.0.len() {
            return Err(invalid_schema("Some index key attribute have no definition"));
        }
        let mut keys = Vec::with_capacity(elements.len());
        for (name, is_partition) in &elements {
            let Some((attribute, is_used)) = self.0.iter_mut().find(|(it, _)| it.name == *name)
            else {
                let names: Vec<_> = elements.iter().map(|(name, _)| name.as_str()).collect();
                return Err(invalid(format_args!(
                    "Some index key attributes are not defined in AttributeDefinitions. Keys: [{}], \
                     AttributeDefinitions: [{}]",
                    names.join(", "),
                    self.names(|_| true)
                )));
            };
            *is_used = true;
            keys.push((attribute.clone(), *is_partition));
        }
        if first_duplicate(elements.iter().map(|(name, _)| name.as_str())).is_some() {
            return Err(Error::validation(match elements.len() {
                2 => {
                    "Both the Hash Key and the Range Key element in the KeySchema have the same name"
                }
                _ => "The KeySchema contains multiple key attributes with the same name",
            }));
        }
        match elements.first() {
            Some((_, true)) => Ok(keys),
            _ => Err(invalid_schema("The first KeySchemaElement is not a HASH key type")),
        }
    }

    /// Parses a local index. Its partition key must equal `table`, the table's partition key.
    pub(super) fn local_index(
        &mut self,
        fields: &mut Fields<'_>,
        table: &KeyAttribute,
    ) -> Result<LocalIndex> {
        let name = fields.text("IndexName").unwrap_or_default();
        let (partition, sort) = self.pair(fields)?;
        let sort = sort.ok_or_else(|| {
            invalid(format_args!("Index KeySchema does not have a range key for index: {name}"))
        })?;
        if partition != *table {
            return Err(invalid(format_args!(
                "Index KeySchema does not have the same leading hash key as table KeySchema for index: {name}. \
                 index hash key: {}, table hash key: {}",
                partition.name, table.name
            )));
        }
        Ok(LocalIndex { name, sort, projection: projection(fields)? })
    }

    /// Parses the key schema and projection of the global index `name`.
    pub(super) fn global_index(
        &mut self,
        name: String,
        fields: &mut Fields<'_>,
    ) -> Result<GlobalIndex> {
        let keys = self.keys(fields)?;
        if !keys.is_sorted_by_key(|(_, is_partition)| !is_partition) {
            return Err(invalid(
                "All HASH key attributes must precede RANGE key attributes in the KeySchema",
            ));
        }
        let part = |wanted: bool| {
            let part = keys.iter().filter(move |(_, is_partition)| *is_partition == wanted);
            part.map(|(attribute, _)| attribute.clone())
        };
        for (is_partition, kind) in [(true, "HASH"), (false, "RANGE")] {
            if part(is_partition).count() > INDEX_KEY_ATTRIBUTES_MAX {
                return Err(invalid(format_args!(
                    "The KeySchema exceeds the maximum allowed number of {kind} key attributes"
                )));
            }
        }
        let (mut partition, mut sort) = (part(true), part(false));
        // This cannot fail: `keys` has already refused a schema without a partition key.
        let first = partition.next().ok_or_else(|| Error::internal("an index without a key"))?;
        Ok(GlobalIndex {
            name,
            partition: first,
            sort: sort.next(),
            more: MoreKeys { partition: partition.collect(), sort: sort.collect() },
            projection: projection(fields)?,
        })
    }

    /// Gives the attributes of a vector index's `SearchSchema` their types.
    pub(super) fn typed(&mut self, mut index: VectorIndex) -> Result<VectorIndex> {
        for element in index.hash.iter_mut().chain(&mut index.filters) {
            let found = self.0.iter_mut().find(|(it, _)| it.name == element.name);
            let (attribute, is_used) = found.ok_or_else(|| {
                invalid("One element in SearchSchema is not defined in attribute definitions")
            })?;
            (element.key_type, *is_used) = (attribute.key_type, true);
        }
        if self.0.iter().any(|(it, _)| it.name == index.attribute) {
            return Err(invalid(format_args!(
                "Conflicting attribute definition for '{}'. A vector cannot be in AttributeDefinitions.",
                index.attribute
            )));
        }
        Ok(index)
    }

    pub(super) fn refuse_unused(&self) -> Result<()> {
        if self.0.iter().all(|(_, is_used)| *is_used) {
            return Ok(());
        }
        Err(invalid(format_args!(
            "Some AttributeDefinitions are not used. AttributeDefinitions: [{}], keys used: [{}]",
            self.names(|_| true),
            self.names(|is_used| is_used)
        )))
    }

    fn names(&self, is_shown: fn(bool) -> bool) -> String {
        let shown = self.0.iter().filter(|(_, is_used)| is_shown(*is_used));
        shown.map(|(attribute, _)| attribute.name.as_str()).collect::<Vec<_>>().join(", ")
    }
}

pub(super) fn projection(fields: &mut Fields<'_>) -> Result<IndexProjection> {
    let mut fields = fields.structure("Projection").unwrap_or_default();
    let kind = fields.text("ProjectionType");
    let has_names = fields.has("NonKeyAttributes");
    let names = fields.texts("NonKeyAttributes");
    match kind.as_deref() {
        Some("INCLUDE") => match first_duplicate(names.iter().map(String::as_str)) {
            Some(name) => {
                Err(invalid(format_args!("Duplicate element in NonKeyAttributes: {name}")))
            }
            None => Ok(IndexProjection::Include(names)),
        },
        Some(kind) if has_names => {
            let problem = "but NonKeyAttributes is specified";
            Err(invalid(format_args!("ProjectionType is {kind}, {problem}")))
        }
        Some("ALL") => Ok(IndexProjection::All),
        Some(_) => Ok(IndexProjection::KeysOnly),
        None => Err(invalid("Unknown ProjectionType: null")),
    }
}

/// Returns the first string that repeats an earlier one.
pub(super) fn first_duplicate<'a>(texts: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let mut seen = BTreeSet::new();
    texts.into_iter().find(|text| !seen.insert(*text))
}
