use stator_consensus::{Configuration, Member, NodeId, ReplicaId};
use stator_replicas::comparison::Compared;
use stator_server_data::wire::from_suspects;

use super::*;

fn at(index: u64, suspects: &[u64]) -> Comparison {
    let suspects: Vec<_> = suspects.iter().copied().map(ReplicaId).collect();
    Comparison { index, differs: !suspects.is_empty(), suspects }
}

#[test]
fn the_latest_comparison_decides_who_is_a_suspect() {
    let (compared, own) = (Compared::default(), ReplicaId(3));
    assert_eq!(compared.note(at(10, &[3]), own), Some(Comparison::default()));
    assert!(compared.is_suspect());
    assert_eq!(compared.note(at(10, &[3]), own), None, "the same comparison again");
    assert_eq!(compared.note(at(9, &[]), own), None, "an older comparison");
    assert!(compared.is_suspect());
    assert_eq!(compared.note(at(11, &[2]), own), Some(at(10, &[3])));
    assert!(!compared.is_suspect(), "another replica is the suspect");
    assert_eq!(compared.last(), at(11, &[2]));
}

#[test]
fn ranks_name_suspects_only_among_the_founding_members() {
    let members = [1, 2, 3].map(|id| Member { replica: ReplicaId(id), node: NodeId(id) });
    let founding = Configuration::founding(members);
    assert_eq!(at(10, &[3]).founders_mask(&founding), 0b100);
    assert_eq!(from_suspects(&[], 0b100, founding.voters()), [ReplicaId(3)]);
    let changed = Configuration { index: 20, ..Configuration::founding(members.into_iter().rev()) };
    assert_eq!(at(30, &[3]).founders_mask(&changed), 0);
    assert_eq!(from_suspects(&[3], 0b100, changed.voters()), [ReplicaId(3)]);
}
