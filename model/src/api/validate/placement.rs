//! Validation of the operations on placement. The catalog checks labels and zones.

use super::backups::{check_table, validate};
use crate::api::{DescribePlacement, UpdatePlacement};
use crate::error::Result;

validate! {
    UpdatePlacement |it| check_table(&it.table_name);
    DescribePlacement |it| check_table(&it.table_name);
}
