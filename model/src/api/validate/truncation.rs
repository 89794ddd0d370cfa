//! Validation of TruncateTable.

use super::backups::{check_table, validate};
use crate::api::TruncateTable;
use crate::error::Result;

validate! {
    TruncateTable |it| check_table(&it.table_name);
}
