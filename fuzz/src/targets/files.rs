//! Files that `stator load` reads.

use std::io::Cursor;

use stator_files::{Change, Columns, Source};
use stator_model::schema::{KeyAttribute, KeyType};
use stator_proto::json::{item_from_dynamodb_json, item_to_dynamodb_json};

use super::planted;

/// Any file: its valid items must survive a round trip through DynamoDB JSON.
pub fn files(data: &[u8]) {
    let read = |file: Vec<u8>| {
        let key = KeyAttribute { name: "id".to_owned(), key_type: KeyType::S };
        let columns = Columns { keys: vec![key], ..Default::default() };
        let source = Source::open(Cursor::new(file), None).ok()??;
        let (kind, mut changes) = (source.kind(), Vec::new());
        // Changes before an error are loaded.
        let _ = source.read(&columns, &mut |record| {
            changes.push(record.change);
            Ok(())
        });
        Some((kind, changes))
    };
    let Some((kind, changes)) = read(data.to_vec()) else { return };
    let is_delete = |change: &Change| matches!(change, Change::Delete(_));
    planted::bug(&[&|| kind == "requests of a batch", &|| changes.len() > 2, &|| {
        changes.last().is_some_and(is_delete)
    }]);
    for change in changes {
        let Change::Put(item) = &change else { continue };
        let json = item_to_dynamodb_json(item);
        // Plain JSON may have names that items cannot have.
        if item_from_dynamodb_json(&json).is_ok() {
            let again = read(format!("{{\"Item\":{json}}}").into_bytes());
            assert_eq!(again.map(|(_, changes)| changes), Some(vec![change]));
        }
    }
}
