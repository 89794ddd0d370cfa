//! Validation of the operations that define vector indexes.

use super::backups::{check_table, validate};
use super::check_copies;
use crate::api::{
    CreateTableWithOptions, DescribeVectorIndexes, UpdateVectorIndex, VectorIndexUpdate,
};
use crate::error::Result;
use crate::shape::{Document, check};

validate! {
    CreateTableWithOptions |it| {
        it.table.with_stored_indexes(&it.vector_indexes)?;
        it.copies.map(check_copies).transpose().map(drop)
    };
    UpdateVectorIndex |it| check_update(it);
    DescribeVectorIndexes |it| check_table(&it.table_name);
}

fn check_update(request: &UpdateVectorIndex) -> Result<()> {
    if let VectorIndexUpdate::Create(index) = &request.update {
        return check_table(&request.table_name).and_then(|()| index.validate());
    }
    let index = Document::Map(vec![Document::text("IndexName", request.update.names().1)]);
    let updates = Document::List(vec![Document::Map(vec![("Delete".into(), index)])]);
    let table = Document::text("TableName", &request.table_name);
    check("UpdateTable", &[table, ("VectorIndexUpdates".into(), updates)])
}
