//! A Parquet file as the input of a load.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use stator_model::Item;
use stator_model::value::AttributeType;
use stator_proto::json::item_to_dynamodb_json;

use super::read::{Reader, Storage};
use super::{DELETED, TABLE_KEY, folders};
use crate::message::quoted;
use crate::sink::Sink;
use crate::{Change, Columns, cell};

/// The column in which pandas stores an index without a name.
const PANDAS_INDEX: &str = "__index_level_0__";

pub(crate) struct ParquetSource {
    reader: Reader,
    /// The attributes in the names of the file's folders.
    partition: Vec<(String, String)>,
    size: u64,
    progress: Arc<AtomicU64>,
}

impl ParquetSource {
    pub(crate) fn open(file: File, path: &Path, progress: Arc<AtomicU64>) -> Result<Self, String> {
        let size = file.metadata().map_err(|why| why.to_string())?.len();
        let reader = Reader::open(Storage::File(file))?;
        // A dump has whole items, whatever the name of its folder is.
        let mut partition =
            if reader.is_from_stator() { Vec::new() } else { folders::partition_of(path)? };
        partition.retain(|(name, _)| !reader.has_column(name));
        Ok(Self { reader, partition, size, progress })
    }

    /// The table's definition, if the file is a dump.
    pub(crate) fn header(&self) -> Option<&str> {
        self.reader.property(TABLE_KEY).filter(|_| self.reader.is_from_stator())
    }

    pub(crate) fn read(&self, sink: &mut Sink<'_>) -> Result<(), String> {
        let columns = sink.columns;
        let partition = self.partition_attributes(columns)?;
        let drops_index = self.reader.has_column(PANDAS_INDEX)
            && !self.reader.is_from_stator()
            && type_of(PANDAS_INDEX, columns).is_none();
        if drops_index {
            sink.note(format!(
                "the column {PANDAS_INDEX}, the index of pandas, was left out. To keep it, name it in --types"
            ));
        }
        sink.summary.has_increments = self.reader.has_column(DELETED);
        let start = self.progress.load(Relaxed);
        let row_bytes = self.size as f64 / self.reader.rows() as f64;
        self.reader.read(&mut |mut change| {
            let mut row = None;
            if let Ok(Change::Put(item) | Change::Delete(item)) = &mut change {
                item.extend(partition.clone());
                if drops_index {
                    item.remove(PANDAS_INDEX);
                }
                row = sink.keeps_rows.then(|| item.clone());
            }
            sink.push(change, None, || row.as_ref().map(item_to_dynamodb_json))?;
            self.progress.store(start + (sink.count as f64 * row_bytes) as u64, Relaxed);
            Ok(())
        })
    }

    fn partition_attributes(&self, columns: &Columns) -> Result<Item, String> {
        let mut item = Item::new();
        for (name, text) in &self.partition {
            let kind = type_of(name, columns).unwrap_or(AttributeType::S);
            let value = cell::parse(kind, text, &mut cell::Members::default())
                .map_err(|why| format!("{} in the name of its folder is {why}", quoted(name)))?;
            item.insert(name.clone(), value);
        }
        Ok(item)
    }
}

/// The type that the table or the user gives to an attribute.
fn type_of(name: &str, columns: &Columns) -> Option<AttributeType> {
    let key = columns.keys.iter().chain(&columns.index_keys).find(|key| key.name == name);
    key.map(|key| key.key_type.attribute_type()).or_else(|| columns.types.get(name).copied())
}
