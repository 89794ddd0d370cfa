//! The form in which streams and triggers report a change.

use stator_model::EncodedItem;
use stator_model::api::{EventName, Record};
use stator_model::schema::StreamView;
use stator_model::stream::SequenceNumber;
use stator_storage::item::Region;
use stator_storage::key::primary_key;
use stator_storage::partition::{ChangePosition, ItemChange, PartitionSpec};
use stator_storage::{Error, Result};

/// Converts a change to a record of a stream with this view.
pub fn record(
    spec: &PartitionSpec,
    view: StreamView,
    own_region: Option<Region>,
    at: ChangePosition,
    change: ItemChange,
) -> Result<Record> {
    let corrupt = |what: &str| {
        let place = format!("change {} of entry {}", at.ordinal, at.index);
        Error::corruption(place, 0, what)
    };
    let key = primary_key(&spec.key_schema, &change.key).ok_or_else(|| corrupt("it has no key"))?;
    let keys = EncodedItem::encode(&key.to_attributes(&spec.key_schema));
    // Find the region whose write lost a conflict. A conflict record carries the loser's stamp. If
    // `change.beats` is set, a remote write won and this region lost.
    let lost_region = match (change.is_conflict, view) {
        (true, _) => Some(change.stamp.region),
        (false, StreamView::ImagesAndConflicts) if change.beats => own_region,
        _ => None,
    };
    let old_image = change.old.filter(|_| view.has_old());
    let new_image = change.new.filter(|_| view.has_new());
    let mut size_bytes = 0;
    for item in [Some(&keys), old_image.as_ref(), new_image.as_ref()].into_iter().flatten() {
        size_bytes += item.stored_size().map_err(|error| corrupt(error.message()))? as u64;
    }
    Ok(Record {
        event_id: format!("{:016x}{:016x}{:08x}", spec.group.0, at.index, at.ordinal),
        event_name: match (change.existed, change.exists) {
            _ if change.is_conflict => EventName::Conflict,
            (_, false) => EventName::Remove,
            (true, true) => EventName::Modify,
            (false, true) => EventName::Insert,
        },
        created_ms: change.wall_ms,
        keys,
        old_image,
        new_image,
        sequence_number: SequenceNumber { index: at.index, ordinal: at.ordinal }.to_string(),
        size_bytes,
        by_expiry: change.by_itself,
        lost_region: lost_region.map(|region| region.as_str().to_owned()),
    })
}
