//! Reads the files of an export from the store.

use flate2::read::MultiGzDecoder;
use serde_json::Value;
use stator_files::{Change, parquet};
use stator_proto::json::item_to_dynamodb_json;

use super::api::text_at;
use super::model::Model;
use super::store::FailingStore;

pub(super) const BUCKET: &str = "files";

/// Checks the files that the export's manifest names, and the count in its summary.
pub(super) async fn check(
    store: &FailingStore,
    folder: &str,
    expected: &Model,
) -> Result<(), String> {
    let mut items = Vec::new();
    for file in read_lines(store, &format!("{folder}/manifest-files.json")).await? {
        items.extend(read_items(store, &text_at(&file, "/dataFileS3Key")).await?);
    }
    expected.compare("the export", &items)?;
    let summary = read_lines(store, &format!("{folder}/manifest-summary.json")).await?;
    match &summary[..] {
        [only] if only["itemCount"] == items.len() => Ok(()),
        _ => Err(format!("the export has {} items, but the summary {summary:?}", items.len())),
    }
}

async fn read_lines(store: &FailingStore, key: &str) -> Result<Vec<Value>, String> {
    let bytes = store.read(&format!("{BUCKET}/{key}")).await?;
    let text = match key.ends_with(".gz") {
        true => std::io::read_to_string(MultiGzDecoder::new(&bytes[..])),
        false => std::io::read_to_string(&bytes[..]),
    };
    let text = text.map_err(|error| format!("{key}: {error}"))?;
    let lines: Result<Vec<Value>, _> = text.lines().map(serde_json::from_str).collect();
    lines.map_err(|error| format!("{key}: {error}"))
}

async fn read_items(store: &FailingStore, key: &str) -> Result<Vec<Value>, String> {
    if !key.ends_with(".parquet") {
        return Ok(read_lines(store, key).await?.iter().map(|line| line["Item"].clone()).collect());
    }
    let file = store.read(&format!("{BUCKET}/{key}")).await?;
    let items = parquet::read_bytes(file.to_vec())?.into_iter().map(|change| match change {
        Change::Put(item) => Ok(item_to_dynamodb_json(&item)),
        Change::Delete(_) => Err(format!("{key} has a deletion")),
    });
    items.collect()
}
