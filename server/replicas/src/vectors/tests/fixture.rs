//! A follower of a vector index, its leader, and a model of their entries. There are no threads.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use stator_model::api::SearchVectors;
use stator_model::expiry::Hidden;
use stator_model::key::Key;
use stator_model::schema::KeyType;
use stator_model::vector::{DistanceFunction, VectorIndex};
use stator_model::{AttributeValue, EncodedItem, Item};
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::engine::{Batch, Engine as _};
use stator_storage::item::{Stamp, StoredItem};
use stator_storage::key::item_key;
use stator_storage::machine::{AppliedMark, Applier as _, Committed, GroupId};
use stator_storage::partition::division::put_lineage;
use stator_storage::partition::entry::{self, EntryHeader};
use stator_storage::partition::split::{Split, SplitOrder};
use stator_storage::partition::{Counters, PartitionApplier, PartitionSpec, initialise};
use tempfile::TempDir;

use crate::clock::RealClock;
use crate::disk_space::DiskSpace;
use crate::snapshots::tests::{GROUP, TERM, spec};
use crate::vectors::builder::Builder;
use crate::vectors::files::GraphFiles;
use crate::vectors::sets::metric_of;
use crate::vectors::{ReplicaSearch, SearchMethod, VectorCaches};
use crate::{Replica, Replicas};

const FIRST_INDEX: u64 = 10;
const TOP_K: u32 = 3;
/// An entry's shop is its id modulo this.
const SHOPS: u64 = 3;

struct ModelEntry {
    id: u64,
    color: u64,
    vector: Vec<f32>,
}

/// The conditions of a search. An entry expires at the time of its id.
#[derive(Clone, Copy)]
pub(super) struct Conditions {
    pub(super) color: Option<u64>,
    pub(super) now: Option<u64>,
}

pub(super) struct Fixture {
    seed: u64,
    random: u64,
    index: VectorIndex,
    spec: Arc<PartitionSpec>,
    model: BTreeMap<Bytes, ModelEntry>,
    log: Vec<Committed>,
    leader: PartitionApplier,
    follower: PartitionApplier,
    engine: Arc<MemoryEngine>,
    pub(super) builder: Arc<Builder>,
    pub(super) dir: TempDir,
    pub(super) now_ns: u64,
}

fn new_builder(engine: &Arc<MemoryEngine>, dir: &TempDir) -> Arc<Builder> {
    let replicas = Arc::new(Replicas::default());
    replicas.vectors.set_budget(u64::MAX);
    let disk_space = Arc::new(DiskSpace::new(None, 0, Arc::new(RealClock)));
    let files = GraphFiles::open(Some(dir.path().to_owned()), disk_space);
    Arc::new(Builder { replicas, engine: engine.clone(), files, overshoot: 0.into() })
}

impl Fixture {
    /// The seed chooses the distance. With an odd one, the index has a `HASH` attribute.
    pub(super) fn new(seed: u64) -> Self {
        let distance = DistanceFunction::ALL[(seed % 3) as usize];
        let mut index = VectorIndex::new("near", "v", 4, distance).filtered_by("color", KeyType::N);
        if seed % 2 == 1 {
            index = index.partitioned_by("shop", KeyType::N);
        }
        let table = spec(1);
        let of_table = stator_model::index::Index::new(index.clone(), &table.key_schema);
        let (key_schema, vectors) =
            (of_table.key_schema(&table.key_schema), of_table.vectors_of_entries());
        let spec = Arc::new(PartitionSpec { key_schema, vectors, ..(*table).clone() });
        let open = |engine: Arc<MemoryEngine>| {
            let mark = AppliedMark::new(FIRST_INDEX, TERM, vec![1, 2, 3]);
            initialise(engine.as_ref(), &spec, Some(&mark)).expect("begun");
            engine.flush().expect("flushed");
            PartitionApplier::open(engine, spec.clone()).expect("opens")
        };
        let (engine, dir) = (Arc::new(MemoryEngine::new()), tempfile::tempdir().expect("a folder"));
        let fixture = Self {
            leader: open(Arc::default()),
            follower: open(engine.clone()),
            builder: new_builder(&engine, &dir),
            random: seed,
            model: BTreeMap::new(),
            log: Vec::new(),
            now_ns: 0,
            seed,
            index,
            spec,
            engine,
            dir,
        };
        fixture.register();
        fixture
    }

    fn register(&self) {
        self.register_as(self.spec.group);
    }

    /// Adds a replica of `group` that reads the follower's entries.
    pub(super) fn register_as(&self, group: GroupId) {
        self.builder.replicas.insert(Arc::new(Replica {
            spec: Arc::new(PartitionSpec { group, ..(*self.spec).clone() }),
            view: Arc::default(),
            data: self.follower.data_generation(),
            host: crate::mailbox::mailbox(1).0,
            compared: Default::default(),
            deferred: Default::default(),
            calls: Default::default(),
            feeds: Default::default(),
            locks: Arc::default(),
        }));
    }

    pub(super) fn caches(&self) -> &VectorCaches {
        &self.builder.replicas.vectors
    }

    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % bound
    }

    fn random_vector(&mut self) -> Vec<f32> {
        (0..self.index.dimensions).map(|_| self.below(201) as f32 - 100.0).collect()
    }

    /// Commits a put or a delete. Only the leader applies it.
    pub(super) fn commit(&mut self, id: u64, is_put: bool) {
        let (color, vector) = (self.below(4), self.random_vector());
        let packed: Bytes = vector.iter().flat_map(|it| it.to_le_bytes()).collect();
        let mut item = Item::from([("p".to_owned(), AttributeValue::from(id.to_string()))]);
        if self.index.hash.is_some() {
            item.insert("shop".into(), (id % SHOPS).into());
        }
        let key = Key::of_key_attributes(&self.spec.key_schema, &item).expect("a key");
        let key = item_key(self.spec.table_id, &key);
        item.insert("v".into(), packed.into());
        item.insert("color".into(), color.into());
        item.insert("ends".into(), id.into());
        let (index, item) = (FIRST_INDEX + 1 + self.log.len() as u64, EncodedItem::encode(&item));
        let value = StoredItem { stamp: Stamp::local(index), serialized: None, item }.seal(&key);
        let mut payload = Vec::new();
        entry::push(&mut payload, &key, is_put.then_some(&value[..]));
        if is_put {
            self.model.insert(key, ModelEntry { id, color, vector });
        } else {
            self.model.remove(&key);
        }
        let counters = Counters { item_count: self.model.len() as u64, size_bytes: 0 };
        let header = EntryHeader {
            term: TERM,
            generation: 1,
            highest_stamp: index,
            counters,
            asks_for_sums: false,
        };
        let entries = [Committed { index, term: TERM, data: entry::seal(payload, &header, 1) }];
        self.leader.apply(&entries).expect("applied");
        self.log.extend(entries);
    }

    /// Lets the follower apply the entries that it lacks. A replay records none of them.
    pub(super) fn catch_up(&mut self, is_replay: bool) {
        let applied = self.follower.mark().expect("a mark").index;
        let entries = &self.log[(applied - FIRST_INDEX) as usize..];
        self.follower.apply(entries).expect("applied");
        if !is_replay {
            self.caches().record(GROUP, entries);
        }
    }

    pub(super) fn put_all(&mut self, ids: std::ops::Range<u64>) {
        ids.for_each(|id| self.commit(id, true));
        self.catch_up(false);
    }

    /// The builder runs in the middle, with steps that it has planned before.
    pub(super) fn install_snapshot(&mut self) {
        let planned = self.builder.plan(self.now_ns);
        let mut writer = self.leader.begin_snapshot(1).expect("begun");
        self.follower.begin_install(&writer.header().encode()).expect("begun");
        while !self.follower.clear_some(100).expect("cleared") {}
        planned.into_iter().for_each(|step| self.builder.execute(step));
        while let Some(chunk) = writer.next_chunk(8000).expect("a chunk") {
            self.follower.install_chunk(&chunk).expect("installed");
        }
        let footer = writer.finish(&self.leader).expect("a footer");
        self.follower.finish_install(&footer).expect("installed");
        self.builder.engine.flush().expect("flushed");
    }

    /// The engine loses some batches, and the builder reads it before they are replayed.
    pub(super) fn reopen_engine(&mut self) {
        let (planned, draw) = (self.builder.plan(self.now_ns), self.below(1000));
        self.follower.suspend_reads();
        self.engine.crash(draw);
        planned.into_iter().for_each(|step| self.builder.execute(step));
        self.catch_up(true);
        self.follower.resume_reads().expect("resumed");
    }

    /// Starts the replica again, whose generations then begin with the same number.
    pub(super) fn replace_replica(&mut self) {
        self.follower =
            PartitionApplier::open(self.engine.clone(), self.spec.clone()).expect("opens");
        self.catch_up(true);
        self.register();
    }

    /// Replaces the replica by a child with all of its entries. No write or search may follow.
    pub(super) fn split(&mut self) -> GroupId {
        let children = [1, 2].map(|it| GroupId(GROUP.0 + it));
        let split = Split {
            order: SplitOrder { parent: GROUP, at: u64::MAX, children },
            first_hash: 0,
            last_hash: u64::MAX,
            generation: 1,
            index: FIRST_INDEX,
            term: TERM,
            members: self.spec.first_configuration().all().collect(),
            last_change: 0,
            streams: Vec::new(),
        };
        let (group, hash_end) = (children[0], u64::MAX - 1);
        self.spec = Arc::new(PartitionSpec { group, hash_end, ..(*self.spec).clone() });
        // The child's own records are in another engine, where no parent owns its range.
        let (records, mut batch) = (Arc::new(MemoryEngine::new()), Batch::default());
        let mark = AppliedMark::new(FIRST_INDEX, TERM, vec![1, 2, 3]);
        initialise(records.as_ref(), &self.spec, Some(&mark)).expect("begun");
        put_lineage(&self.spec, &[split], &mut batch);
        records.write(&batch).expect("written");
        self.follower = PartitionApplier::open(records, self.spec.clone()).expect("opens");
        self.builder.replicas.remove(GROUP);
        self.register();
        group
    }

    pub(super) fn restart_node(&mut self) {
        self.builder = new_builder(&self.engine, &self.dir);
        self.replace_replica();
    }

    /// Runs one round of the builder. Returns whether it had work.
    pub(super) fn build_once(&self) -> bool {
        let steps = self.builder.plan(self.now_ns);
        let has_work = !steps.is_empty();
        steps.into_iter().for_each(|step| self.builder.execute(step));
        has_work
    }

    pub(super) fn build_all(&self) {
        assert!(
            (0..10_000).any(|_| !self.build_once()),
            "seed {}: the builder never rests",
            self.seed
        );
    }

    /// A random search, and the ids and scores that the model gives for it.
    pub(super) fn new_search(
        &mut self,
        Conditions { color, now }: Conditions,
    ) -> (ReplicaSearch, Vec<(u64, f64)>) {
        let shop = self.index.hash.is_some().then(|| self.below(SHOPS));
        let mut request = SearchVectors::new("songs", "near", self.random_vector(), TOP_K);
        let mut tests = Vec::new();
        for (name, value) in [("shop", shop), ("color", color)] {
            let Some(value) = value else { continue };
            tests.push(format!("{name} = :{name}"));
            request.expression_attribute_values.insert(format!(":{name}"), value.into());
        }
        request.search_condition_expression = (!tests.is_empty()).then(|| tests.join(" AND "));
        let prepared = request.prepare(&self.index).expect("valid");
        let mut search =
            ReplicaSearch::new(self.index.clone(), &self.spec.key_schema, prepared).expect("valid");
        search.hidden = now.map(|now| Hidden { attribute: "ends".into(), now });

        let metric = metric_of(self.index.distance);
        let selected = self.model.values().filter(|it| {
            shop.is_none_or(|shop| it.id % SHOPS == shop)
                && color.is_none_or(|color| it.color == color)
                && now.is_none_or(|now| it.id > now)
        });
        let mut wanted: Vec<_> =
            selected.map(|it| (it.id, metric.score(&request.search_vector, &it.vector))).collect();
        wanted.sort_by(|a, b| metric.compare(a.1, b.1));
        wanted.truncate(TOP_K as usize);
        (search, wanted)
    }

    /// Returns the ids and scores of the results, or `None` if the search fails.
    pub(super) fn run(
        &self,
        search: &ReplicaSearch,
        is_late: bool,
    ) -> Option<(Vec<(u64, f64)>, SearchMethod)> {
        let replica = self.builder.replicas.get(GROUP).expect("it runs");
        let found = search.run(self.caches(), self.engine.as_ref(), &replica, &mut || is_late);
        assert!(is_late || found.is_ok(), "seed {}: {found:?}", self.seed);
        let (results, method) = found.ok()?;
        let id = |item: &EncodedItem| item.attribute("ends").ok()??.as_n()?.to_u64();
        Some((results.iter().map(|it| (id(&it.item).expect("an id"), it.score)).collect(), method))
    }

    /// Compares a random search with the model.
    #[track_caller]
    pub(super) fn check(&mut self, conditions: Conditions) -> SearchMethod {
        let (search, wanted) = self.new_search(conditions);
        let (found, method) = self.run(&search, false).expect("searched");
        assert_eq!(found, wanted, "seed {}, {} writes, {method:?}", self.seed, self.log.len());
        method
    }
}
