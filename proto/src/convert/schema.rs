//! Converts key schemas and indexes.

use stator_model::api::GlobalIndexUpdate;
use stator_model::error::{Error, Result};
use stator_model::schema::{
    GlobalIndex, GlobalIndexDescription, IndexProjection, IndexStatus, KeyAttribute, KeySchema,
    KeyType, LocalIndex, MoreKeys,
};

use super::{broken_answer, missing, unknown_value};
use crate::v1;

impl From<KeyType> for v1::KeyType {
    fn from(kind: KeyType) -> Self {
        match kind {
            KeyType::S => Self::S,
            KeyType::N => Self::N,
            KeyType::B => Self::B,
        }
    }
}

impl From<KeyAttribute> for v1::KeyAttribute {
    fn from(attribute: KeyAttribute) -> Self {
        Self { name: attribute.name, r#type: v1::KeyType::from(attribute.key_type).into() }
    }
}

impl TryFrom<v1::KeyAttribute> for KeyAttribute {
    type Error = Error;

    fn try_from(attribute: v1::KeyAttribute) -> Result<Self> {
        let key_type = match v1::KeyType::try_from(attribute.r#type) {
            Ok(v1::KeyType::S) => KeyType::S,
            Ok(v1::KeyType::N) => KeyType::N,
            Ok(v1::KeyType::B) => KeyType::B,
            Ok(v1::KeyType::Unspecified) | Err(_) => {
                let name = "attributeDefinitions.member.attributeType";
                return Err(unknown_value(attribute.r#type, name, "B, N, S"));
            }
        };
        Ok(Self { name: attribute.name, key_type })
    }
}

impl From<KeySchema> for v1::KeySchema {
    fn from(schema: KeySchema) -> Self {
        Self {
            partition: Some(schema.partition.into()),
            sort: schema.sort.map(Into::into),
            local_indexes: schema.local_indexes.into_iter().map(Into::into).collect(),
            behind: schema.behind.into_iter().map(Into::into).collect(),
            more_partition: schema.more.partition.into_iter().map(Into::into).collect(),
            more_sort: schema.more.sort.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::KeySchema> for KeySchema {
    type Error = Error;

    fn try_from(schema: v1::KeySchema) -> Result<Self> {
        Ok(Self {
            partition: schema.partition.ok_or_else(|| missing("keySchema"))?.try_into()?,
            sort: schema.sort.map(TryInto::try_into).transpose()?,
            local_indexes: schema
                .local_indexes
                .into_iter()
                .map(TryInto::try_into)
                .collect::<Result<_>>()?,
            behind: schema.behind.into_iter().map(TryInto::try_into).collect::<Result<_>>()?,
            more: more_keys(schema.more_partition, schema.more_sort)?,
        })
    }
}

/// Converts the additional attributes of a global index whose partition key or sort key has several
/// attributes.
fn more_keys(partition: Vec<v1::KeyAttribute>, sort: Vec<v1::KeyAttribute>) -> Result<MoreKeys> {
    let keys = |attributes: Vec<v1::KeyAttribute>| {
        attributes.into_iter().map(TryInto::try_into).collect::<Result<_>>()
    };
    Ok(MoreKeys { partition: keys(partition)?, sort: keys(sort)? })
}

/// Converts an index projection for a message.
fn projection_to_wire(projection: IndexProjection) -> (i32, Vec<String>) {
    let (projection, included) = match projection {
        IndexProjection::All => (v1::IndexProjection::All, Vec::new()),
        IndexProjection::KeysOnly => (v1::IndexProjection::KeysOnly, Vec::new()),
        IndexProjection::Include(names) => (v1::IndexProjection::Include, names),
    };
    (projection.into(), included)
}

/// Converts an index projection from a message. `kind` is DynamoDB's name for this kind of index.
fn projection_from_wire(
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
            more_partition: index.more.partition.into_iter().map(Into::into).collect(),
            more_sort: index.more.sort.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::GlobalIndex> for GlobalIndex {
    type Error = Error;

    fn try_from(index: v1::GlobalIndex) -> Result<Self> {
        let kind = "globalSecondaryIndexes";
        let missing = || missing("globalSecondaryIndexes.keySchema");
        Ok(Self {
            name: index.name,
            partition: index.partition.ok_or_else(missing)?.try_into()?,
            sort: index.sort.map(TryInto::try_into).transpose()?,
            more: more_keys(index.more_partition, index.more_sort)?,
            projection: projection_from_wire(index.projection, index.included_attributes, kind)?,
        })
    }
}

impl From<GlobalIndexDescription> for v1::GlobalIndexDescription {
    fn from(description: GlobalIndexDescription) -> Self {
        let status = match description.status {
            IndexStatus::Creating => v1::IndexStatus::Creating,
            IndexStatus::Active => v1::IndexStatus::Active,
            IndexStatus::Deleting => v1::IndexStatus::Deleting,
        };
        Self {
            index: Some(description.index.into()),
            status: status.into(),
            item_count: description.item_count,
            size_bytes: description.size_bytes,
        }
    }
}

impl TryFrom<v1::GlobalIndexDescription> for GlobalIndexDescription {
    type Error = Error;

    fn try_from(description: v1::GlobalIndexDescription) -> Result<Self> {
        let status = match v1::IndexStatus::try_from(description.status) {
            Ok(v1::IndexStatus::Creating) => IndexStatus::Creating,
            Ok(v1::IndexStatus::Active) => IndexStatus::Active,
            Ok(v1::IndexStatus::Deleting) => IndexStatus::Deleting,
            Ok(v1::IndexStatus::Unspecified) | Err(_) => {
                return Err(broken_answer("unknown index status"));
            }
        };
        let index = description.index.ok_or_else(|| broken_answer("an index has no definition"))?;
        let index = index.try_into().map_err(|error: Error| broken_answer(error.message()))?;
        Ok(Self {
            index,
            status,
            item_count: description.item_count,
            size_bytes: description.size_bytes,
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
        let sort = index.sort.ok_or_else(|| missing("localSecondaryIndexes.keySchema"))?;
        Ok(Self {
            name: index.name,
            sort: sort.try_into()?,
            projection: projection_from_wire(index.projection, index.included_attributes, kind)?,
        })
    }
}
