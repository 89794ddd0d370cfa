//! Converts the operations on placement.

use stator_model::{Error, Result, api};

use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    UpdatePlacementRequest => PlacementDescription,
    DescribePlacementRequest,
}

convert_growing! {
    UpdatePlacement <-> UpdatePlacementRequest { table_name, label, leader_zone }
    DescribePlacement <-> DescribePlacementRequest { table_name }
    PlacementDescription <-> PlacementDescription { label, leader_zone }
}
