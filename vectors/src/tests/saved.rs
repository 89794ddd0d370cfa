//! Saved graphs: current, old and damaged ones.

use super::*;
use crate::{VectorError, fuzz_graph};

#[test]
fn a_saved_graph_of_any_age_keeps_the_recall() {
    let mut random = Random(1);
    let mut original = CheckedSet::large(Metric::Cosine, || random.vector(8));
    assert!(original.set.save_graph().is_empty());
    original.build();
    let saved = original.set.save_graph();
    assert_eq!(original.set.load_graph(&saved), Ok(0));
    for (replaced, expected) in [(0, 1_200..=1_200), (60, 1_000..=1_140), (600, 0..=30)] {
        (0..replaced).for_each(|key| original.put(key, random.vector(8), 0));
        let mut restarted = CheckedSet::new(Metric::Cosine, 8);
        for (&key, (vector, label)) in original.entries.iter().rev() {
            restarted.put(key, vector.clone(), *label);
        }
        let restored = restarted.set.load_graph(&saved).unwrap();
        assert!(expected.contains(&restored), "{replaced} replaced, {restored} restored");
        assert_eq!(restored + restarted.set.backlog(), LARGE as usize);
        restarted.set.build(700_usize.saturating_sub(restored));
        restarted.assert_recall(100, || random.vector(8));
    }
}

#[test]
fn a_damaged_or_foreign_graph_is_refused() {
    let create = |metric| {
        let mut random = Random(2);
        CheckedSet::large(metric, || random.vector(2)).set
    };
    let (original, restarted) = (create(Metric::Cosine), create(Metric::Cosine));
    original.build(20);
    let saved = original.save_graph();
    let is_refused = |set: &VectorSet, bytes: &[u8]| {
        matches!(set.load_graph(bytes), Err(VectorError::InvalidGraph(_)))
    };
    assert!(is_refused(&create(Metric::Euclidean), &saved));
    for position in 1..saved.len() {
        let mut damaged = saved.clone();
        damaged[position] ^= 1;
        assert!(is_refused(&restarted, &damaged), "changed at {position}");
        assert!(is_refused(&restarted, &saved[..position]), "cut at {position}");
    }
    assert_eq!(restarted.load_graph(&saved), Ok(20));
}

#[test]
fn only_the_graphs_of_products_have_a_new_version() {
    for (metric, version) in METRICS.into_iter().zip([1, 1, 2]) {
        let create = || {
            let mut random = Random(4);
            CheckedSet::large(metric, || random.vector(2)).set
        };
        let original = create();
        original.build(20);
        let mut saved = original.save_graph();
        assert_eq!(saved[..4], [b'S', b'V', b'G', version]);
        saved[3] = 1;
        saved.truncate(saved.len() - 8);
        saved.extend(xxh3_64(&saved).to_le_bytes());
        assert_eq!(create().load_graph(&saved).ok(), (version == 1).then_some(20), "{metric:?}");
    }
}

#[test]
fn no_content_behind_a_valid_checksum_panics() {
    let mut random = Random(3);
    for _ in 0..1_000 {
        let mut changes = vec![0; 1 + random.below(190) as usize];
        for _ in 0..random.below(8) {
            let position = random.below(changes.len() as u32);
            changes[position as usize] = random.below(8) as u8;
        }
        fuzz_graph(&changes);
    }
}
