use proptest::prelude::*;

use super::*;

fn nodes(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn founding(count: u64) -> Configuration {
    Configuration::founding(
        (1..=count).map(|id| Member { replica: ReplicaId(id), node: NodeId(id) }),
    )
}

fn roles(configuration: &Configuration) -> Vec<(u64, Role)> {
    configuration.members.iter().map(|(member, role)| (member.node.0, *role)).collect()
}

#[test]
fn a_replica_is_replaced_in_four_entries() {
    use Role::{Incoming, Learner, Outgoing, Retired, Voter};
    let first = founding(3).changed(&Change::SetLearners(nodes(&[4])), 20).unwrap();
    assert_eq!(roles(&first), [(1, Voter), (2, Voter), (3, Voter), (4, Learner)]);
    let added = first.on(NodeId(4)).unwrap().0.replica;
    assert_eq!((added.added_at(), added.node()), (20, Some(NodeId(4))));

    let joint = first.changed(&Change::SetVoters(nodes(&[4, 1, 2])), 30).unwrap();
    assert_eq!(roles(&joint), [(4, Incoming), (1, Voter), (2, Voter), (3, Outgoing)]);
    let has_quorum = |up: &[u64]| joint.has_quorum(|member| up.contains(&member.node.0));
    assert!(has_quorum(&[1, 2]) && has_quorum(&[1, 3, 4]));
    assert!(!has_quorum(&[1, 3]) && !has_quorum(&[1, 4]));
    assert!(joint.changed(&Change::SetLearners(Vec::new()), 31).is_err());

    let left = joint.after_joint(31);
    assert_eq!(roles(&left), [(4, Voter), (1, Voter), (2, Voter), (3, Retired)]);
    let last = left.changed(&Change::SetLearners(Vec::new()), 32).unwrap();
    assert_eq!(roles(&last), [(4, Voter), (1, Voter), (2, Voter)]);

    let back = last.changed(&Change::SetLearners(nodes(&[3])), 33).unwrap();
    assert_eq!(back.on(NodeId(3)).unwrap().0.replica.added_at(), 33, "the id is new");
}

#[test]
fn a_change_of_ranks_is_not_joint() {
    let ranked = founding(3).changed(&Change::SetVoters(nodes(&[3, 1, 2])), 20).unwrap();
    assert!(!ranked.is_joint());
    assert_eq!(ranked.voters().next().unwrap().node, NodeId(3));
}

#[test]
fn impossible_changes_are_refused() {
    for change in [
        Change::SetLearners(nodes(&[1])),
        Change::SetLearners(nodes(&[4, 4])),
        Change::SetLearners(nodes(&[0])),
        Change::SetLearners(nodes(&[1 << 20])),
        Change::SetLearners((4..40).map(NodeId).collect()),
        Change::SetVoters(Vec::new()),
        Change::SetVoters(nodes(&[1, 1])),
        Change::SetVoters(nodes(&[1, 2, 4])),
    ] {
        assert!(founding(3).changed(&change, 20).is_err(), "{change:?}");
    }
}

fn any_change() -> impl Strategy<Value = Change> {
    let nodes = || proptest::collection::vec((1..7u64).prop_map(NodeId), 0..4);
    prop_oneof![nodes().prop_map(Change::SetLearners), nodes().prop_map(Change::SetVoters)]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn quorums_of_consecutive_configurations_overlap(changes in proptest::collection::vec(any_change(), 0..40)) {
        let mut before = founding(3);
        for (index, change) in (11..).zip(changes) {
            let after = match before.is_joint() {
                true => Ok(before.after_joint(index)),
                false => before.changed(&change, index),
            };
            let Ok(after) = after else { continue };
            prop_assert_eq!(Configuration::decode(&after.encode()), Some(after.clone()));
            for side in 0..128u64 {
                let is_inside = |member: Member| side >> member.node.0 & 1 == 1;
                prop_assert!(!(before.has_quorum(is_inside) && after.has_quorum(|it| !is_inside(it))));
            }
            before = after;
        }
    }

    #[test]
    fn damaged_bytes_decode_to_nothing_or_to_themselves(at in 0..64usize, byte: u8, length in 0..65usize) {
        let mut bytes = founding(3).encode().to_vec();
        bytes[at] = byte;
        bytes.truncate(length.max(at + 1));
        if let Some(decoded) = Configuration::decode(&bytes) {
            prop_assert_eq!(decoded.encode(), bytes);
        }
    }
}
