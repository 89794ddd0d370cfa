use stator_model::schema::KeyAttribute;

use super::*;

fn schema(partition: KeyType, sort: Option<KeyType>) -> KeySchema {
    let attribute = |name: &str, key_type| KeyAttribute { name: name.into(), key_type };
    KeySchema::new(attribute("id", partition), sort.map(|key_type| attribute("at", key_type)))
}

#[test]
fn there_is_a_key_in_each_of_a_thousand_partitions() {
    let width = u64::MAX / 1024;
    for (partition, sort) in [
        (KeyType::S, None),
        (KeyType::N, Some(KeyType::S)),
        (KeyType::B, Some(KeyType::N)),
        (KeyType::S, Some(KeyType::B)),
    ] {
        let schema = schema(partition, sort);
        for first in (0..1024).step_by(31).map(|n| n * width) {
            let key = key_within(&schema, None, first..first + width).expect("one");
            let hash = Key::of_key_attributes(&schema, &key).expect("a key").hash();
            assert!((first..first + width).contains(&hash));
        }
    }
    assert_eq!(
        key_within(&schema(KeyType::S, None), None, 5..6),
        None,
        "the search should end if there is no key"
    );
}
