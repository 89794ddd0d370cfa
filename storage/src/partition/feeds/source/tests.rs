use super::*;
use crate::partition::testing::spec;

fn other(epoch: u64) -> OtherRegion {
    OtherRegion { name: Region::new("eu").unwrap(), epoch, is_new: false }
}

fn source(epoch: u64, first_hash: u64, last_hash: u64, heard_until: u64) -> Source {
    let place = Bytes::from_static(b"there");
    let knows_until = 2 * heard_until;
    let deliveries = 3;
    Source {
        epoch,
        deliveries,
        heard_until,
        knows_until,
        knows_yours_until: 0,
        latest: 0,
        first_hash,
        last_hash,
        is_whole: true,
        place,
    }
}

#[test]
fn a_region_counts_as_received_when_the_whole_range_is() {
    let spec = PartitionSpec { hash_start: 100, hash_end: 200, ..spec() };
    let eu = |group| SourceName { region: Region::new("eu").unwrap(), group };
    let mut sources = Sources::new();
    assert_eq!(heard(&sources, &other(1), &spec), Heard::default());
    sources.insert(eu(1), source(1, 0, 150, 9));
    assert_eq!(
        heard(&sources, &other(1), &spec),
        Heard::default(),
        "a part of the range has no source"
    );
    sources.insert(eu(2), source(1, 151, u64::MAX, 7));
    sources.insert(eu(3), source(1, 0, 50, 2));
    assert_eq!(heard(&sources, &other(1), &spec), Heard { until: 7, knows: 14, is_whole: true });
    assert_eq!(
        heard(&sources, &other(2), &spec),
        Heard::default(),
        "the sources have another epoch"
    );
    sources.insert(eu(2), Source { is_whole: false, ..source(1, 151, u64::MAX, 0) });
    assert_eq!(heard(&sources, &other(1), &spec), Heard { until: 0, knows: 0, is_whole: false });
    sources.insert(eu(2), source(1, 152, u64::MAX, 7));
    assert_eq!(heard(&sources, &other(1), &spec), Heard::default(), "no source covers hash 151");
}

#[test]
fn the_state_of_a_source_can_be_decoded_only_under_its_key() {
    let name = SourceName { region: Region::new("eu").unwrap(), group: 5 };
    let (key, source) = (name.key(GroupId(7)), source(1, 0, 9, 4));
    let value = encode(&source, &key);
    assert_eq!(decode(&key, &value), Ok(source));
    assert!(decode(&name.key(GroupId(8)), &value).is_err());
    assert!(fuzz_decode(&value[..value.len() - 4]).is_some());
}

#[test]
fn a_source_is_replaced_once_the_hashes_of_the_receiver_are_covered() {
    let spec = PartitionSpec { hash_start: 100, hash_end: 200, ..spec() };
    let eu = |group| SourceName { region: Region::new("eu").unwrap(), group };
    let mut sources = Sources::from([(eu(1), source(1, 0, 50, 9)), (eu(2), source(1, 51, 900, 9))]);
    let child = source(1, 51, 300, 5);
    let begun = state_for(&sources, eu(3), &child, &spec);
    sources.insert(eu(3), begun.clone());
    assert_eq!(replaced(&sources, eu(3), &spec), [eu(1)], "the child has no position");
    sources.insert(eu(3), Source { deliveries: begun.deliveries + 1, ..child });
    assert_eq!(heard(&sources, &other(1), &spec).until, 5);
    assert_eq!(replaced(&sources, eu(3), &spec), [eu(1), eu(2)]);
}
