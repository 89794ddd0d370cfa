//! Keys that reach every partition of a table.

use stator_model::key::Key;
use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
use stator_model::{AttributeValue, Item};

/// Returns a key for each partition of a table with the single key `id`.
pub fn key_per_partition(partitions: u32) -> Vec<String> {
    let partition = KeyAttribute { name: "id".to_owned(), key_type: KeyType::S };
    let schema = KeySchema::new(partition, None);
    let mut keys = vec![None; partitions as usize];
    for n in 0.. {
        let id = format!("probe-{n}");
        let key = Item::from([("id".to_owned(), AttributeValue::from(id.clone()))]);
        let hash = Key::of_key_attributes(&schema, &key).expect("a key").hash();
        // Compute the partition from the hash: a new table splits the hash space into equal ranges.
        let at = usize::try_from((u128::from(hash) * u128::from(partitions)) >> 64).expect("small");
        keys[at].get_or_insert(id);
        if keys.iter().all(Option::is_some) {
            break;
        }
    }
    keys.into_iter().flatten().collect()
}
