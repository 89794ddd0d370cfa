use super::ShardStart::{AfterParent, Now, Oldest, Skip};
use super::*;

/// A shard's parent has its name without the last letter. The parent of "p" is not listed.
const IDS: [&str; 5] = ["p", "pa", "pb", "paa", "pab"];

fn starts(positioned: &[&str], trimmed: &[&str], since: Since) -> Vec<Option<ShardStart>> {
    let shards = IDS.map(|id| Shard {
        shard_id: id.to_owned(),
        parent_shard_id: Some(id[..id.len() - 1].to_owned()),
        ..Shard::default()
    });
    plan(&shards, &positioned.iter().copied().collect(), &trimmed.iter().copied().collect(), since)
}

#[test]
fn a_new_reader_starts_in_the_first_or_in_the_current_shards() {
    let all = [Oldest, AfterParent, AfterParent, AfterParent, AfterParent];
    assert_eq!(starts(&[], &[], Since::Oldest), all.map(Some));
    assert_eq!(starts(&[], &[], Since::Now), [Skip, Skip, Now, Now, Now].map(Some));
    assert_eq!(starts(&["p"], &[], Since::Now)[1..], [Some(AfterParent); 4]);
}

#[test]
fn the_ancestors_of_a_trimmed_shard_are_skipped() {
    let expected = [Skip, Oldest, Oldest, AfterParent, AfterParent];
    assert_eq!(starts(&[], &["pa"], Since::Oldest), expected.map(Some));
}

#[test]
fn a_parent_is_skipped_if_only_its_descendants_have_positions() {
    let expected = [Some(Skip), Some(Skip), Some(Oldest), None, Some(Oldest)];
    assert_eq!(starts(&["paa"], &[], Since::Oldest), expected);
}

#[test]
fn no_positions_make_a_reader_miss_the_changes_of_a_parent() {
    for mask in 0..1 << IDS.len() {
        let positioned =
            Vec::from_iter((0..IDS.len()).filter(|at| mask >> at & 1 == 1).map(|at| IDS[at]));
        let starts = starts(&positioned, &[], Since::Oldest);
        assert!(!starts[2..].contains(&Some(Skip)), "{positioned:?}");
        for (child, parent) in [(1, 0), (2, 0), (3, 1), (4, 1)] {
            let wrong = if starts[parent] == Some(Skip) { AfterParent } else { Oldest };
            assert_ne!(starts[child], Some(wrong), "{positioned:?}");
        }
    }
}
