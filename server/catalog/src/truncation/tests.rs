use std::collections::BTreeSet;
use std::task::{Context, Waker};

use stator_consensus::{GroupId, NodeId};
use stator_model::EncodedItem;
use stator_model::call::CallAttempt;
use stator_model::limits::{ITEM_BYTES_MAX, TABLE_PARTITIONS_MAX};
use stator_model::schema::{GlobalIndex, KeyType, StreamView};
use stator_model::sync::Mutex;

use super::*;
use crate::archives::{ArchiveSetting, Recovery};
use crate::nodes::NodeState;
use crate::placement::{candidates, place};
use crate::reconcile::{Cluster, Records, reconcile, store_state};
use crate::regions::RegionsRecord;
use crate::testing::{MemoryCatalog, Rng, node_record, pause, run};

const OLD_ID: u32 = 1000;
const LOST: NodeId = NodeId(9);

#[derive(Default)]
struct World {
    catalog: MemoryCatalog,
    /// The nodes up to this id do not answer.
    down: u64,
    /// The nodes that have removed their replicas.
    removed: Mutex<BTreeSet<NodeId>>,
    keeps_calls: bool,
    /// The ids of the successors that have received the calls.
    receivers: Mutex<BTreeSet<u32>>,
}

impl Cluster for World {
    fn records(&self) -> impl Records {
        self.catalog.client()
    }

    async fn place_successor(&self, _: &TableRecord) -> Result<(u32, Vec<PartitionRecord>)> {
        let id = self.catalog.client().next_table_id().await?;
        let nodes = (1..=3).map(|node| (NodeId(node), String::new(), true));
        Ok((id, place(id, 2, 3, candidates(&[], &[], nodes))))
    }

    fn keeps_calls(&self) -> Option<bool> {
        Some(self.keeps_calls)
    }

    async fn copy_calls(&self, _: &TableRecord, successor: TableRecord) -> Result<bool> {
        pause().await;
        let has_quorum = self.removed.lock().len() < 2;
        self.receivers.lock().extend(has_quorum.then_some(successor.id));
        Ok(has_quorum)
    }

    async fn outlast_leases(&self) {}

    async fn ensure(
        &self,
        _: NodeId,
        table: &TableRecord,
        _: &[&PartitionRecord],
    ) -> Result<(), String> {
        // A node removes the replicas of tables that it does not find.
        let found = run(self.catalog.client().tables_by_id(&[(table.id, None)].into()));
        assert_eq!(found[0].partitions, table.partitions);
        Ok(())
    }

    async fn remove(&self, at: NodeId, _: &[&PartitionRecord]) -> Result<(), String> {
        pause().await;
        if at.0 <= self.down {
            return Err("the node is down".to_owned());
        }
        self.removed.lock().insert(at);
        Ok(())
    }

    async fn served(&self, at: NodeId, groups: &[u64]) -> Vec<GroupId> {
        groups.iter().copied().filter(|_| at != LOST).map(GroupId).collect()
    }

    async fn configure(&self, at: NodeId, _: &TableRecord, groups: &[u64]) -> Vec<GroupId> {
        self.served(at, groups).await
    }
}

/// Starts to truncate a table with options, expiry, an index and records of partitions.
fn truncating(down: u64) -> World {
    let world = World { down, ..World::default() };
    let mut table = world.catalog.create_table(OLD_ID, 2);
    let index = IndexRecord::new(GlobalIndex::new("by-year", "year", KeyType::N).into(), 50);
    table.settings =
        table.settings.with_indexes(vec![index]).with_expiry(Some("ends".into()), true);
    (table.options, table.copies) =
        (crate::stored_options::StoredOptions::decode("{}").expect("valid"), Some(3));
    run(world.catalog.client().put(&table.to_item()));
    assert!(run(store_state(&world.catalog.client(), &mut table, |it| {
        (it.has_records, it.is_manual) = (true, true);
    })));
    assert!(run(begin(&world.catalog.client(), &table, None, 7)));
    assert!(!run(begin(&world.catalog.client(), &table, None, 7)), "the record is outdated");
    world
}

#[test]
fn controllers_that_overlap_and_crash_create_one_successor() {
    for seed in 0..60 {
        let (world, mut rng) = (truncating(seed % 2), Rng(seed));
        let world = World { keeps_calls: seed % 4 < 2, ..world };
        let mut passes = [0, 1].map(|_| Box::pin(reconcile(&world)));
        let mut ids = BTreeSet::new();
        while world.catalog.table().is_being_replaced() {
            let (at, cx) = (rng.below(2), &mut Context::from_waker(Waker::noop()));
            if passes[at].as_mut().poll(cx).is_ready() || rng.below(20) == 0 {
                passes[at] = Box::pin(reconcile(&world));
            }
            let table = world.catalog.table();
            assert_eq!(table.describe().status, TableStatus::Creating, "seed {seed}");
            ids.insert(table.id);
            assert!(table.id == OLD_ID || world.removed.lock().len() >= 2, "seed {seed}: a quorum");
            assert!(run(world.catalog.client().last_id("table")) < 100, "seed {seed}: no progress");
        }
        for pass in passes {
            run(pass);
        }
        let table = world.catalog.table();
        assert_eq!(ids, BTreeSet::from([OLD_ID, table.id]), "seed {seed}");
        let receivers = BTreeSet::from_iter(world.keeps_calls.then_some(table.id));
        assert_eq!((&*world.receivers.lock(), &table.lineage.successor), (&receivers, &None));
        assert_eq!((table.options.encoded(), table.copies), (Some("{}"), Some(3)));
        assert!(table.settings.hides_expired && table.settings.indexes[0].begun_ms == 51);
        assert!(table.lineage.state.is_manual && !table.lineage.state.has_records);
        assert!(world.catalog.replace_list(&table, &table.partitions));

        let deleting = TableRecord { status: TableStatus::Deleting, ..table.clone() };
        assert!(run(world.catalog.client().change(&table, &deleting)));
        run(reconcile(&world));
        assert_eq!(run(world.catalog.client().table("music")), None, "a deletion is final");
    }
}

#[test]
fn a_successor_on_removed_nodes_is_placed_again() {
    for has_calls in [false, true] {
        let world = World { keeps_calls: true, ..truncating(0) };
        let (client, table) = (world.catalog.client(), world.catalog.table());
        run(client.put(&node_record(LOST.0).to_item()));
        assert!(run(client.set_node_state(LOST, NodeState::Removed)));
        let partitions =
            place(99, 1, 1, candidates(&[], &[], [(LOST, String::new(), true)].into_iter()));
        assert!(run(client.set_successor(&table, &Successor { id: 99, partitions, has_calls })));
        assert!(world.catalog.table().needs_for_truncation(LOST));
        assert!((0..4).any(|_| run(reconcile(&world))));
        let table = world.catalog.table();
        assert_eq!(
            (table.status, &*world.receivers.lock()),
            (TableStatus::Active, &[table.id].into())
        );
        assert_ne!(table.id, 99);
    }
}

#[test]
fn no_controller_continues_a_truncation_that_has_become_a_deletion() {
    for call in [None, Some(CallAttempt { id: 1, number: 1 })] {
        let world = World { keeps_calls: true, ..truncating(0) };
        let (client, before) = (world.catalog.client(), world.catalog.table());
        let partitions =
            place(99, 1, 1, candidates(&[], &[], [(LOST, String::new(), true)].into_iter()));
        let successor = Successor { id: 99, partitions, has_calls: false };
        assert!(run(client.set_successor(&before, &successor)));
        let copying = world.catalog.table();
        let deleting = as_deletion(&copying).expect("it has not taken effect");
        assert!(run(crate::calls::change(&client, &copying, &deleting, call)));
        assert_eq!(world.catalog.table(), deleting);
        for outdated in [before, copying] {
            assert!(!run(client.set_successor(&outdated, &successor)));
            assert!(!run(client.replace_table(&outdated, 99, &successor.partitions)));
        }
        run(reconcile(&world));
        assert_eq!(run(client.table("music")), None);
    }
}

#[test]
fn a_table_that_may_have_a_quorum_is_not_replaced() {
    let world = truncating(2);
    run(reconcile(&world));
    assert_eq!(world.catalog.table().id, OLD_ID);
}

#[test]
fn the_record_of_the_largest_table_holds_its_successor() {
    let world = World::default();
    let nodes = || (1..=5).map(|node| (NodeId(node), String::new(), true));
    let largest = |id| place(id, TABLE_PARTITIONS_MAX, 5, candidates(&[], &[], nodes()));
    let mut table = world.catalog.create_table(OLD_ID, 1);
    table.partitions = largest(OLD_ID);
    table.lineage.successor = Some(Successor { id: 7, partitions: largest(7), has_calls: true });
    assert!(EncodedItem::encode(&table.to_item()).stored_size().unwrap() < ITEM_BYTES_MAX);
    assert_eq!(TableRecord::from_item(&table.to_item()), Ok(table));
}

#[test]
fn a_refusal_names_the_obstacle() {
    let plain = MemoryCatalog::default().create_table(1, 1);
    let with = |settings| TableRecord { settings, ..plain.clone() };
    let archived = |recovery, backups| {
        let archive = ArchiveSetting { folder: "f".to_owned(), recovery, backups };
        with(plain.settings.with_archive(Some(archive)))
    };
    let regions = RegionsRecord::only("east", 1).with_new("west", 2);
    let streamed = plain.settings.with_stream(StreamView::KeysOnly, 1, 0);
    check(&with(streamed.without_stream(2)), false).expect("the stream is disabled");
    for (table, word, is_allowed_in_tests) in [
        (TableRecord { deletion_protection: true, ..plain.clone() }, "protection", true),
        (with(streamed), "stream", true),
        (with(plain.settings.with_regions(regions)), "regions", false),
        (archived(Some(Recovery { days: 1, since_ms: 0 }), vec![]), "recovery", false),
        (archived(None, vec!["b".to_owned()]), "backup", false),
    ] {
        let error = check(&table, false).expect_err(word);
        assert!(error.message().contains(word), "{error}");
        assert_eq!(check(&table, true).is_ok(), is_allowed_in_tests, "{word}");
    }
}
