//! Converts vector indexes, and the operations that define them.

use stator_model::api::VectorIndexUpdate;
use stator_model::vector::{DistanceFunction, VectorIndex};
use stator_model::{Error, Result, api};

use super::schema::{projection_from_wire, projection_to_wire};
use super::{
    answered_enum, answered_schema, enum_to_wire, list_from_wire, list_to_wire, missing,
    option_from_wire, option_to_wire, present, required, unknown_value,
};
use crate::capacity::without_capacity;
use crate::v1;
use crate::v1::update_vector_index_request::Update;

without_capacity! {
    DescribeVectorIndexesRequest => VectorIndexesResponse,
    CreateTableWithOptionsRequest,
    UpdateVectorIndexRequest,
}

convert_growing! {
    DescribeVectorIndexes <-> DescribeVectorIndexesRequest { table_name }
    SkippedItems <-> SkippedItems { index_name, count, reason }
    VectorIndexesAnswer <-> VectorIndexesResponse {
        skipped_items: list_to_wire / list_from_wire
    } [vector_indexes]
}

fn distance_to_wire(distance: DistanceFunction) -> i32 {
    i32::from(match distance {
        DistanceFunction::Cosine => v1::DistanceFunction::Cosine,
        DistanceFunction::Euclidean => v1::DistanceFunction::Euclidean,
        DistanceFunction::DotProduct => v1::DistanceFunction::DotProduct,
        _ => v1::DistanceFunction::Unspecified,
    })
}

fn distance_from_wire(number: i32) -> Result<DistanceFunction> {
    DistanceFunction::ALL.into_iter().find(|it| distance_to_wire(*it) == number).ok_or_else(|| {
        let name = "vectorIndexes.member.distanceFunction";
        unknown_value(number, name, "COSINE, DOT_PRODUCT, EUCLIDEAN")
    })
}

impl From<VectorIndex> for v1::VectorIndex {
    fn from(index: VectorIndex) -> Self {
        let (projection, included_attributes) = projection_to_wire(index.projection);
        Self {
            name: index.name,
            attribute: index.attribute,
            dimensions: index.dimensions,
            distance: distance_to_wire(index.distance),
            hash: option_to_wire(index.hash),
            filters: list_to_wire(index.filters),
            projection,
            included_attributes,
        }
    }
}

impl TryFrom<v1::VectorIndex> for VectorIndex {
    type Error = Error;

    fn try_from(index: v1::VectorIndex) -> Result<Self> {
        let distance = distance_from_wire(index.distance)?;
        let mut typed = Self::new(index.name, index.attribute, index.dimensions, distance);
        typed.hash = option_from_wire(index.hash)?;
        typed.filters = list_from_wire(index.filters)?;
        typed.projection =
            projection_from_wire(index.projection, index.included_attributes, "vectorIndexes")?;
        Ok(typed)
    }
}

impl From<api::VectorIndexDescription> for v1::VectorIndexDescription {
    fn from(typed: api::VectorIndexDescription) -> Self {
        let api::VectorIndexDescription { index, status, item_count, size_bytes, .. } = typed;
        Self { index: present(index), status: enum_to_wire(status), item_count, size_bytes }
    }
}

impl TryFrom<v1::VectorIndexDescription> for api::VectorIndexDescription {
    type Error = Error;

    fn try_from(message: v1::VectorIndexDescription) -> Result<Self> {
        let mut typed = Self::new(
            answered_schema(message.index, "an index has no definition")?,
            answered_enum(message.status, "unknown index status")?,
        );
        (typed.item_count, typed.size_bytes) = (message.item_count, message.size_bytes);
        Ok(typed)
    }
}

impl From<api::CreateTableWithOptions> for v1::CreateTableWithOptionsRequest {
    fn from(typed: api::CreateTableWithOptions) -> Self {
        let vector_indexes = list_to_wire(typed.vector_indexes);
        Self {
            table: present(*typed.table),
            vector_indexes,
            copies: typed.copies,
            label: typed.label,
            leader_zone: typed.leader_zone,
        }
    }
}

impl TryFrom<v1::CreateTableWithOptionsRequest> for api::CreateTableWithOptions {
    type Error = Error;

    fn try_from(message: v1::CreateTableWithOptionsRequest) -> Result<Self> {
        let table = required(message.table, "table")?;
        let mut typed = Self::new(table, list_from_wire(message.vector_indexes)?);
        typed.copies = message.copies;
        (typed.label, typed.leader_zone) = (message.label, message.leader_zone);
        Ok(typed)
    }
}

impl From<api::UpdateVectorIndex> for v1::UpdateVectorIndexRequest {
    fn from(typed: api::UpdateVectorIndex) -> Self {
        let update = match typed.update {
            VectorIndexUpdate::Create(index) => Some(Update::Create(index.into())),
            VectorIndexUpdate::Delete(name) => Some(Update::Delete(name)),
            VectorIndexUpdate::Rebuild(name) => Some(Update::Rebuild(name)),
            _ => None,
        };
        Self { table_name: typed.table_name, update }
    }
}

impl TryFrom<v1::UpdateVectorIndexRequest> for api::UpdateVectorIndex {
    type Error = Error;

    fn try_from(message: v1::UpdateVectorIndexRequest) -> Result<Self> {
        let update = match message.update.ok_or_else(|| missing("update"))? {
            Update::Create(index) => VectorIndexUpdate::Create(index.try_into()?),
            Update::Delete(name) => VectorIndexUpdate::Delete(name),
            Update::Rebuild(name) => VectorIndexUpdate::Rebuild(name),
        };
        Ok(Self::new(message.table_name, update))
    }
}
