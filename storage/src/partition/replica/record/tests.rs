use proptest::prelude::*;

use super::*;
use crate::partition::testing::grown_configuration;

fn any_record() -> impl Strategy<Value = AppliedRecord> {
    let state = prop_oneof![
        Just(ReplicaState::Serving),
        Just(ReplicaState::AwaitingSnapshot),
        Just(ReplicaState::Deleting),
    ];
    let voters = prop::collection::vec(any::<u64>(), 0..=MEMBERS_MAX);
    let configuration = prop::option::of(Just(grown_configuration(20).into()));
    (state, any::<[u64; 8]>(), voters, configuration).prop_map(
        |(state, numbers, voters, configuration)| {
            let [index, term, generation, highest_stamp, item_count, size_bytes, from, steps] =
                numbers;
            AppliedRecord {
                state,
                mark: AppliedMark { index, term, voters, configuration },
                generation,
                highest_stamp,
                counters: Counters { item_count, size_bytes },
                complete_from: from,
                install_steps: steps,
            }
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn encoded_values_can_be_decoded(record in any_record(), at in any::<prop::sample::Index>()) {
        let value = record.encode(GroupId(5));
        // The released program reads the records of groups that have their founding members.
        prop_assert_eq!(value[0], if record.mark.configuration.is_some() { 2 } else { 1 });
        prop_assert_eq!(AppliedRecord::decode(GroupId(5), &value), Ok(record));
        prop_assert!(AppliedRecord::decode(GroupId(6), &value).is_err());
        let mut damaged = value.to_vec();
        damaged[at.index(value.len())] ^= 0x10;
        prop_assert!(AppliedRecord::decode(GroupId(5), &damaged.into()).is_err());
    }

    #[test]
    fn any_bytes_can_be_decoded_without_a_panic(data in prop::collection::vec(any::<u8>(), 0..120), record in any_record()) {
        fuzz_decode(&data);
        let whole = record.encode(GroupId(7));
        fuzz_decode(&whole[..whole.len() - 4]);
    }
}

#[test]
fn a_newer_format_is_distinguished_from_damage() {
    let record = AppliedRecord::worthless(ReplicaState::Serving, 1);
    let mut value = record.encode(GroupId(1)).to_vec();
    value[0] = FORMAT_WITH_CONFIGURATION + 1;
    let error = AppliedRecord::decode(GroupId(1), &value.into()).unwrap_err();
    assert!(matches!(error, Error::Version { found: 3, known: 2, .. }), "{error}");
}
