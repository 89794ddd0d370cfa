use proptest::prelude::*;

use super::*;

const KEY: ChangePosition = ChangePosition { index: 9, ordinal: 2 };

fn any_item() -> impl Strategy<Value = Option<EncodedItem>> {
    let bytes = prop::collection::vec(any::<u8>(), 0..20);
    prop::option::of(bytes.prop_map(|bytes| EncodedItem::from_bytes(bytes.into())))
}

fn any_change() -> impl Strategy<Value = ItemChange> {
    let key = prop::collection::vec(any::<u8>(), 0..20).prop_map(Bytes::from);
    let stamp = (any::<u64>(), "[a-z]{0,12}")
        .prop_map(|(time, region)| Stamp { time, region: Region::new(&region).unwrap() });
    let undo = prop::sample::select(&[Undo::NotNeeded, Undo::Stored, Undo::Lost][..]);
    let commit = (any::<u64>(), undo).prop_map(|(time, undo)| ChangeCommit { time, undo });
    let commit = prop::option::of(commit);
    (key, any::<[bool; 6]>(), any::<u64>(), stamp, any_item(), any_item(), commit).prop_map(
        |(
            key,
            [existed, exists, by_itself, is_silent, is_conflict, beats],
            wall_ms,
            stamp,
            old,
            new,
            commit,
        )| {
            ItemChange {
                key,
                existed,
                exists,
                by_itself,
                is_conflict,
                beats,
                is_silent,
                wall_ms,
                stamp,
                old,
                new,
                commit,
            }
        },
    )
}

proptest! {
    #[test]
    fn encoded_values_can_be_decoded(change in any_change(), at in any::<prop::sample::Index>()) {
        let key = KEY.key(GroupId(1));
        let value = change.encode(&key);
        prop_assert_eq!(change.stored_bytes(), (key.len() + value.len()) as u64);
        prop_assert_eq!(ItemChange::decode(&key, &value), Ok(change));
        prop_assert!(ItemChange::decode(&KEY.next().key(GroupId(1)), &value).is_err());
        let mut damaged = value.to_vec();
        damaged[at.index(value.len())] ^= 1;
        prop_assert!(ItemChange::decode(&key, &damaged.into()).is_err());
    }

    #[test]
    fn any_bytes_can_be_decoded_without_a_panic(data in prop::collection::vec(any::<u8>(), 0..80)) {
        fuzz_decode(&data);
    }
}

#[test]
fn positions_continue_in_the_next_entry() {
    let last = ChangePosition { index: 4, ordinal: u32::MAX };
    assert_eq!(last.next(), ChangePosition::of(5));
    assert!(KEY < KEY.next() && KEY.key(GroupId(1)) < KEY.next().key(GroupId(1)));
}
