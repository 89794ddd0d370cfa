//! Converts key schemas and indexes.

use stator_model::api::GlobalIndexUpdate;
use stator_model::error::{Error, Result};
use stator_model::schema::{
    GlobalIndex, IndexProjection, IndexStatus, KeyAttribute, KeySchema, KeyType, LocalIndex,
    MoreKeys,
};

use super::{
    WireEnum as _, answered_enum, answered_schema, enum_to_wire, list_from_wire, list_to_wire,
    missing, option_from_wire, present, required, unknown_value,
};
use crate::v1;

convert_same_variants! {
    KeyType { S, N, B }
    IndexStatus { Creating, Active, Deleting }
}

convert_same_fields! {
    schema::GlobalIndexDescription <-> GlobalIndexDescription {
        item_count, size_bytes,
        status: enum_to_wire / answered_enum("unknown index status"),
        index: present / answered_schema("an index has no definition")
    };
}

impl From<KeyAttribute> for v1::KeyAttribute {
    fn from(attribute: KeyAttribute) -> Self {
        Self { name: attribute.name, r#type: enum_to_wire(attribute.key_type) }
    }
}

impl TryFrom<v1::KeyAttribute> for KeyAttribute {
    type Error = Error;

    fn try_from(attribute: v1::KeyAttribute) -> Result<Self> {
        let key_type = KeyType::from_number(attribute.r#type).ok_or_else(|| {
            unknown_value(attribute.r#type, "attributeDefinitions.member.attributeType", "B, N, S")
        })?;
        Ok(Self { name: attribute.name, key_type })
    }
}

impl From<KeySchema> for v1::KeySchema {
    fn from(schema: KeySchema) -> Self {
        Self {
            partition: Some(schema.partition.into()),
            sort: schema.sort.map(Into::into),
            local_indexes: list_to_wire(schema.local_indexes),
            behind: list_to_wire(schema.behind),
            more_partition: list_to_wire(schema.more.partition),
            more_sort: list_to_wire(schema.more.sort),
        }
    }
}

impl TryFrom<v1::KeySchema> for KeySchema {
    type Error = Error;

    fn try_from(schema: v1::KeySchema) -> Result<Self> {
        Ok(Self {
            partition: required(schema.partition, "keySchema")?,
            sort: option_from_wire(schema.sort)?,
            local_indexes: list_from_wire(schema.local_indexes)?,
            behind: list_from_wire(schema.behind)?,
            more: more_keys(schema.more_partition, schema.more_sort)?,
        })
    }
}

/// Converts the additional attributes of a global index whose partition key or sort key has several
/// attributes.
fn more_keys(partition: Vec<v1::KeyAttribute>, sort: Vec<v1::KeyAttribute>) -> Result<MoreKeys> {
    Ok(MoreKeys { partition: list_from_wire(partition)?, sort: list_from_wire(sort)? })
}

/// Converts an index projection for a message.
pub(super) fn projection_to_wire(projection: IndexProjection) -> (i32, Vec<String>) {
    let (projection, included) = match projection {
        IndexProjection::All => (v1::IndexProjection::All, Vec::new()),
        IndexProjection::KeysOnly => (v1::IndexProjection::KeysOnly, Vec::new()),
        IndexProjection::Include(names) => (v1::IndexProjection::Include, names),
    };
    (projection.into(), included)
}

/// Converts an index projection from a message. `kind` is DynamoDB's name for this kind of index.
pub(super) fn projection_from_wire(
    projection: i32,
    included: Vec<String>,
    kind: &str,
) -> Result<IndexProjection> {
    match v1::IndexProjection::try_from(projection) {
        Ok(v1::IndexProjection::Include) => Ok(IndexProjection::Include(included)),
        Ok(other) if !included.is_empty() => {
            let kind = if other == v1::IndexProjection::KeysOnly { "KEYS_ONLY" } else { "ALL" };
            Err(Error::validation(format!(
                "One or more parameter values were invalid: ProjectionType is {kind}, but NonKeyAttributes is specified"
            )))
        }
        Ok(v1::IndexProjection::Unspecified | v1::IndexProjection::All) => Ok(IndexProjection::All),
        Ok(v1::IndexProjection::KeysOnly) => Ok(IndexProjection::KeysOnly),
        Err(_) => {
            let name = format!("{kind}.member.projection.projectionType");
            Err(unknown_value(projection, &name, "ALL, INCLUDE, KEYS_ONLY"))
        }
    }
}

impl From<GlobalIndex> for v1::GlobalIndex {
    fn from(index: GlobalIndex) -> Self {
        let (projection, included_attributes) = projection_to_wire(index.projection);
        Self {
            name: index.name,
            partition: Some(index.partition.into()),
            sort: index.sort.map(Into::into),
            projection,
            included_attributes,
            more_partition: list_to_wire(index.more.partition),
            more_sort: list_to_wire(index.more.sort),
        }
    }
}

impl TryFrom<v1::GlobalIndex> for GlobalIndex {
    type Error = Error;

    fn try_from(index: v1::GlobalIndex) -> Result<Self> {
        let kind = "globalSecondaryIndexes";
        Ok(Self {
            name: index.name,
            partition: required(index.partition, "globalSecondaryIndexes.keySchema")?,
            sort: option_from_wire(index.sort)?,
            more: more_keys(index.more_partition, index.more_sort)?,
            projection: projection_from_wire(index.projection, index.included_attributes, kind)?,
        })
    }
}

impl From<GlobalIndexUpdate> for v1::GlobalIndexUpdate {
    fn from(update: GlobalIndexUpdate) -> Self {
        let update = match update {
            GlobalIndexUpdate::Create(index) => {
                v1::global_index_update::Update::Create(index.into())
            }
            GlobalIndexUpdate::Delete(name) => v1::global_index_update::Update::Delete(name),
            GlobalIndexUpdate::Rebuild(name) => v1::global_index_update::Update::Rebuild(name),
        };
        Self { update: Some(update) }
    }
}

impl TryFrom<v1::GlobalIndexUpdate> for GlobalIndexUpdate {
    type Error = Error;

    fn try_from(given: v1::GlobalIndexUpdate) -> Result<Self> {
        match given.update {
            Some(v1::global_index_update::Update::Create(index)) => {
                Ok(Self::Create(index.try_into()?))
            }
            Some(v1::global_index_update::Update::Delete(name)) => Ok(Self::Delete(name)),
            Some(v1::global_index_update::Update::Rebuild(name)) => Ok(Self::Rebuild(name)),
            None => Err(missing("globalSecondaryIndexUpdates.1.member.create")),
        }
    }
}

impl From<LocalIndex> for v1::LocalIndex {
    fn from(index: LocalIndex) -> Self {
        let (projection, included_attributes) = projection_to_wire(index.projection);
        let sort = Some(index.sort.into());
        Self { name: index.name, sort, projection, included_attributes }
    }
}

impl TryFrom<v1::LocalIndex> for LocalIndex {
    type Error = Error;

    fn try_from(index: v1::LocalIndex) -> Result<Self> {
        let kind = "localSecondaryIndexes";
        Ok(Self {
            name: index.name,
            sort: required(index.sort, "localSecondaryIndexes.keySchema")?,
            projection: projection_from_wire(index.projection, index.included_attributes, kind)?,
        })
    }
}
