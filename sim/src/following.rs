//! Makes work for the background tasks of leaders: switches streams and expiry on and off, and writes items that expire.

use std::collections::BTreeMap;

use stator_consensus::GroupId;
use stator_model::api::PutItem;
use stator_model::schema::StreamView;
use stator_model::{AttributeValue, EncodedItem, Item, Number};
use stator_storage::partition::{PartitionRequest, Settings, TableSettings, TableStream};

use crate::indexes::{self, ENTRIES, INDEXED};
use crate::regions;
use crate::time::SECOND;
use crate::world::{Phase, World};
use stator_catalog::records::CATALOG_GROUP;

/// Names of items that expire, in each partition.
const EXPIRING: u64 = 10;
/// The attributes of such an item besides its key: its write, of which no caller's has so great a number, and when it expires.
const LAST: &str = "last";
const WRITTEN_FROM: u64 = 1 << 50;
pub(crate) const ENDS: &str = "ends";

/// What was asked so far.
#[derive(Default)]
pub(crate) struct Asked {
    /// The last settings of each partition.
    settings: BTreeMap<GroupId, TableSettings>,
    /// How many items were written that expire.
    written: u64,
}

impl World {
    /// Has the leaders on a node do one thing or another.
    pub(crate) fn follow_changes(&mut self, node: usize) {
        for group in self.led(node) {
            if group == CATALOG_GROUP {
                continue;
            }
            // In the end the regions are to come together.
            let is_followed =
                regions::other(group).is_some() || [INDEXED, ENTRIES].contains(&group);
            let is_ending = self.phase == Phase::Liveness && is_followed;
            let is_alone = is_ending && !self.knows_others(node, group);
            if is_ending && !is_alone {
                continue;
            }
            if group == ENTRIES {
                // They are written by what they are told, and by nothing else.
                if !self.knows_others(node, group) {
                    let regions = regions::regions(group);
                    let settings =
                        TableSettings { version: 1, regions, ..TableSettings::default() };
                    self.ask_leader(node, group, PartitionRequest::Configure(settings));
                }
                continue;
            }
            if self.rng.chance(15) || is_alone {
                let settings = self.next_settings(group);
                self.ask_leader(node, group, PartitionRequest::Configure(settings));
            }
            if self.rng.chance(100) {
                self.write_expiring(node, group, 0);
            }
        }
    }

    fn knows_others(&self, node: usize, group: GroupId) -> bool {
        let settings = Settings::read(self.nodes[node].engine.as_ref(), group);
        settings.is_ok_and(|settings| settings.regions.is_some() || !settings.indexes.is_empty())
    }

    /// Writes an item that expires a while from now, and is larger by `pad` bytes.
    pub(crate) fn write_expiring(&mut self, node: usize, group: GroupId, pad: usize) {
        let now = self.nodes[node].clock.wall_ms(self.now) / 1000;
        let state = &self.nodes[node];
        let replica = state.process.as_ref().and_then(|process| process.replica(group));
        let Some(spec) = replica.map(|replica| replica.spec.clone()) else { return };
        self.asked.written += 1;
        let number = |number: u64| AttributeValue::N(Number::from(number));
        let (written, name) = (self.asked.written, self.rng.below(EXPIRING));
        let ends = now + self.rng.below(20);
        // The first name of this number that is the partition's.
        let writes = (0..).map(|more: u64| {
            let item = Item::from([
                ("pk".to_owned(), format!("expiring-{name}-{more}").as_str().into()),
                (LAST.to_owned(), number(WRITTEN_FROM + written)),
                (ENDS.to_owned(), number(ends)),
                ("pad".to_owned(), "x".repeat(pad).as_str().into()),
            ]);
            let put = PutItem { item: EncodedItem::encode(&item), ..PutItem::default() };
            put.prepare(&spec.key_schema)
        });
        let mut own = writes.filter_map(Result::ok).filter(|write| spec.owns(write.key.hash()));
        if let Some(write) = own.next() {
            self.ask_leader(node, group, PartitionRequest::Write(write));
        }
    }

    /// The groups that are led on a node, by its word.
    pub(crate) fn led(&self, node: usize) -> Vec<GroupId> {
        let process = self.nodes[node].process.as_ref();
        process.map_or_else(Vec::new, |process| process.loops.host.groups().led().collect())
    }

    /// Asks something of a leader for nobody.
    pub(crate) fn ask_leader(&mut self, node: usize, group: GroupId, request: PartitionRequest) {
        self.start_on(node, |to| async move { drop(to.submit(group, request, SECOND).await) });
    }

    /// The stream of a partition's table ends if it goes on, or another one begins.
    fn next_settings(&mut self, group: GroupId) -> TableSettings {
        let view = StreamView::ALL[self.rng.index(StreamView::ALL.len())];
        let settings = self.asked.settings.entry(group).or_default();
        settings.version += 1;
        settings.regions = regions::regions(group);
        settings.indexes = indexes::indexes(group);
        // Not at first, so that there are items that have to be queued; and now and then not any more.
        settings.expires_by = (settings.version % 4 != 1).then(|| ENDS.to_owned());
        match settings.streams.last_mut() {
            Some(last) if last.is_on => last.is_on = false,
            _ => {
                settings.streams.push(TableStream { label: settings.version, view, is_on: true });
                let old = settings.streams.len().saturating_sub(3);
                settings.streams.drain(..old);
            }
        }
        self.reached.one("streams switched");
        settings.clone()
    }
}
