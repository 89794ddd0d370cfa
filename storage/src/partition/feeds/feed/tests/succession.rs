//! A receiver whose senders split, and lose their splits.

use super::*;

/// A group with its first and last hash.
type Sender = (u64, u64, u64);

const PARENT: Sender = (1, 0, u64::MAX);
const LOWER: Sender = (2, 0, 99);
const UPPER: Sender = (3, 100, u64::MAX);

fn receiver() -> TestRegion {
    let mut receiver = TestRegion::new(0);
    receiver.configure(1, &[0, 1], |_| false);
    receiver
}

fn question((group, first_hash, last_hash): Sender) -> Merge {
    let source =
        Source { epoch: 1, deliveries: u64::MAX, first_hash, last_hash, ..Source::default() };
    Merge { from: SourceName { region: name(1), group }, source, versions: Vec::new() }
}

/// The sender's next delivery, with `index` as its position and time.
fn prepare(receiver: &mut TestRegion, sender: Sender, index: u64) -> Merge {
    let mut merge = question(sender);
    let deliveries = receiver.merge(merge.clone()).source.unwrap().deliveries + 1;
    let place = FeedPlace { next: ChangePosition::of(index), copying: None }.encode();
    merge.source = Source { deliveries, place, heard_until: index, is_whole: true, ..merge.source };
    merge
}

fn deliver(receiver: &mut TestRegion, sender: Sender, index: u64) -> Merge {
    let merge = prepare(receiver, sender, index);
    assert_eq!(receiver.merge(merge.clone()).source.as_ref(), Some(&merge.source));
    merge
}

/// The groups of the stored sources, and the time up to which all writes have arrived.
fn stored(receiver: &TestRegion) -> (Vec<u64>, u64) {
    let sources = source::read(receiver.leader.engine.as_ref(), &spec()).unwrap();
    let from = OtherRegion { name: name(1), epoch: 1, is_new: false };
    (sources.keys().map(|it| it.group).collect(), source::heard(&sources, &from, &spec()).until)
}

#[test]
fn children_replace_their_parent_and_late_deliveries_do_not_revive_it() {
    let receiver = &mut receiver();
    let first = deliver(receiver, PARENT, 20);
    let late = prepare(receiver, PARENT, 21);
    deliver(receiver, LOWER, 30);
    receiver.merge(late.clone());
    assert_eq!(stored(receiver), (vec![1, 2], 20));
    assert_eq!(receiver.merge(question(PARENT)).source.unwrap().place, first.source.place);
    deliver(receiver, UPPER, 31);
    receiver.change_leader();
    receiver.merge(first);
    receiver.merge(late);
    assert_eq!(stored(receiver), (vec![2, 3], 30));
}

#[test]
fn a_parent_replaces_lost_children_even_if_they_had_skipped_more_indexes() {
    for children in [&[LOWER][..], &[LOWER, UPPER]] {
        let receiver = &mut receiver();
        deliver(receiver, PARENT, 20);
        let lost: Vec<_> = children.iter().map(|it| deliver(receiver, *it, 4 << 32)).collect();
        deliver(receiver, PARENT, 2 << 32);
        for late in lost {
            receiver.merge(late);
        }
        assert_eq!(stored(receiver), (vec![1], 2 << 32));
    }
}

#[test]
fn senders_that_never_split_count_from_zero() {
    let receiver = &mut receiver();
    deliver(receiver, LOWER, 20);
    assert_eq!(receiver.merge(question((3, 0, 0))).source.unwrap().deliveries, 0);
    assert_eq!(deliver(receiver, UPPER, 20).source.deliveries, 1);
}

proptest! {
    #[test]
    fn only_the_last_owners_remain(dividers in prop::collection::vec((1..9u64, 0..3usize), 1..8)) {
        let (receiver, mut sent) = (&mut receiver(), Vec::new());
        for (round, (divider, count)) in (2..).zip(dividers) {
            let owners = [(2 * round, 0, divider), (2 * round + 1, divider + 1, u64::MAX)];
            sent.extend(owners[..count].iter().map(|it| deliver(receiver, *it, 100 - round)));
        }
        deliver(receiver, (2, 0, 4), 50);
        deliver(receiver, (3, 5, u64::MAX), 51);
        for late in sent {
            receiver.merge(late);
        }
        prop_assert_eq!(stored(receiver), (vec![2, 3], 50));
    }
}
