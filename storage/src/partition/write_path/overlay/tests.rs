use std::collections::BTreeMap;

use proptest::prelude::*;
use stator_model::Item;

use super::*;

fn key(key: u8) -> Bytes {
    vec![key].into()
}

fn image(size: u64) -> Image {
    let item = Some((EncodedItem::encode(&Item::new()), size));
    Image { item, stamp: Stamp::default(), queued: None }
}

fn size(overlay: &Overlay, of: u8) -> Option<u64> {
    overlay.get(&key(of)).map(|(_, image)| image.item.as_ref().unwrap().1)
}

#[test]
fn after_a_refused_entry_the_image_before_it_counts_again() {
    let mut overlay = Overlay::new();
    overlay.put(10, key(1), image(100));
    overlay.put(11, key(1), image(101));
    overlay.put(11, key(2), image(102));
    overlay.refused(11);
    assert_eq!(size(&overlay, 1), Some(100));
    assert_eq!(size(&overlay, 2), None);
    overlay.applied(10);
    assert!(overlay.is_empty());
}

#[test]
fn an_applied_entry_leaves_the_images_of_later_ones() {
    let mut overlay = Overlay::new();
    overlay.put(10, key(1), image(100));
    overlay.put(11, key(1), image(101));
    overlay.applied(10);
    assert_eq!(size(&overlay, 1), Some(101));
    overlay.refused(11);
    assert_eq!(size(&overlay, 1), None);
}

#[test]
fn an_entry_that_writes_a_key_twice_leaves_one_image() {
    let mut overlay = Overlay::new();
    overlay.put(9, key(1), image(99));
    overlay.put(10, key(1), image(100));
    let none = Image { item: None, ..image(0) };
    overlay.put(10, key(1), none.clone());
    assert_eq!(overlay.get(&key(1)), Some((10, &none)));
    assert_eq!(overlay.entries.iter().flat_map(|(_, images)| images).count(), 2);
    overlay.refused(10);
    assert_eq!(size(&overlay, 1), Some(99));
}

#[test]
#[should_panic = "an image of an entry before the newest"]
fn images_must_be_added_in_the_order_of_entries() {
    let mut overlay = Overlay::new();
    overlay.put(11, key(1), image(0));
    overlay.put(10, key(2), image(0));
}

#[derive(Clone, Debug)]
enum Step {
    /// Writes a key in the newest entry.
    Put(u8),
    /// Starts another entry.
    Next,
    /// Applies this many of the oldest entries.
    Apply(u64),
    /// Refuses this many of the newest entries.
    Refuse(u64),
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..5u8).prop_map(Step::Put),
        3 => Just(Step::Next),
        1 => (0..3u64).prop_map(Step::Apply),
        1 => (1..3u64).prop_map(Step::Refuse),
    ]
}

proptest! {
    /// Compares the overlay with a simple model that stores all writes of each entry in flight.
    #[test]
    fn the_newest_image_in_flight_is_found(steps in prop::collection::vec(any_step(), 0..60)) {
        let mut overlay = Overlay::new();
        let mut entries: BTreeMap<u64, BTreeMap<u8, u64>> = BTreeMap::new();
        let (mut newest, mut applied, mut size_now) = (1, 0, 0);
        for step in steps {
            match step {
                Step::Put(written) => {
                    size_now += 1;
                    overlay.put(newest, key(written), image(size_now));
                    entries.entry(newest).or_default().insert(written, size_now);
                }
                Step::Next => newest += 1,
                Step::Apply(count) => {
                    applied = (applied + count).min(newest - 1);
                    overlay.applied(applied);
                    entries.retain(|index, _| *index > applied);
                }
                Step::Refuse(count) => {
                    newest = newest.saturating_sub(count - 1).max(applied + 1);
                    overlay.refused(newest);
                    entries.retain(|index, _| *index < newest);
                }
            }
            for wanted in 0..5 {
                let expected = entries.iter().rev().find_map(|(index, writes)| {
                    writes.get(&wanted).map(|size| (*index, *size))
                });
                let found = overlay.get(&key(wanted)).map(|(index, image)| {
                    (index, image.item.as_ref().unwrap().1)
                });
                prop_assert_eq!(found, expected);
            }
        }
        overlay.refused(applied + 1);
        prop_assert!(overlay.is_empty());
    }
}
