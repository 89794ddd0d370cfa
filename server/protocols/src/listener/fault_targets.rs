//! Finds out whether the table or the index of a new fault exists. Otherwise, a test would pass
//! without meeting its fault. The fault stays, because the test may create the table later.

use serde::Deserialize;
use serde_json::json;
use stator_model::api::{DescribeTable, DescribeVectorIndexes};
use stator_model::{ErrorKind, Result};
use stator_server_data::local_faults::{Fault, FaultKind};
use stator_server_entry::Entry;

use super::reset::{call, list};

/// The members of a fault's JSON that choose its requests.
#[derive(Deserialize)]
struct Target {
    kind: FaultKind,
    operation: Vec<String>,
    table: Option<String>,
    index: Option<String>,
}

/// Returns why no request can get the fault at present.
pub(super) async fn missing_target(entry: &Entry, fault: &Fault) -> Option<String> {
    let target: Target = serde_json::from_value(json!(fault)).ok()?;
    // A server that cannot describe its tables still takes faults.
    let why = target.find(entry).await.ok()??;
    Some(format!("the fault has no effect yet: {why}"))
}

impl Target {
    async fn find(&self, entry: &Entry) -> Result<Option<String>> {
        let mut tables = list(entry).await?;
        if let Some(name) = &self.table {
            tables.retain(|it| it == name);
            let creates = self.operation.iter().any(|it| it == "CreateTable");
            if tables.is_empty() && !creates {
                return Ok(Some(format!("the table {name} does not exist")));
            }
        }
        if self.index.is_none() && (self.kind != FaultKind::IndexLag || self.table.is_none()) {
            return Ok(None);
        }
        for table in &tables {
            match self.indexes_of(entry, table).await {
                Ok(names)
                    if names.iter().any(|it| self.index.as_ref().is_none_or(|own| own == it)) =>
                {
                    return Ok(None);
                }
                Err(error) if error.kind() != ErrorKind::ResourceNotFound => return Err(error),
                _ => {}
            }
        }
        let kind = match self.kind {
            FaultKind::IndexLag => "global or vector index",
            FaultKind::StaleRead => "local index",
            _ => "index",
        };
        let index = self.index.as_ref().map(|it| format!(" {it}")).unwrap_or_default();
        Ok(Some(match &self.table {
            Some(table) => format!("the table {table} has no {kind}{index}"),
            None => format!("no table has the {kind}{index}"),
        }))
    }

    /// The names of the table's indexes that can have this kind of fault.
    async fn indexes_of(&self, entry: &Entry, name: &str) -> Result<Vec<String>> {
        let table = call(entry, DescribeTable { table_name: name.to_owned() }).await?.table;
        let mut names = Vec::new();
        if self.kind != FaultKind::IndexLag {
            names.extend(table.key_schema.local_indexes.into_iter().map(|it| it.name));
        }
        if self.kind != FaultKind::StaleRead {
            names.extend(table.global_indexes.into_iter().map(|it| it.index.name));
            let vectors = call(entry, DescribeVectorIndexes::new(name)).await?;
            names.extend(vectors.vector_indexes.into_iter().map(|it| it.index.name));
        }
        Ok(names)
    }
}
