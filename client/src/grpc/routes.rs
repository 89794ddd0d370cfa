//! A cache of routes, which say which node leads which partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use stator_model::Request;
use stator_model::api::{Query, TransactAction};
use stator_model::codec::key_of_encoded;
use stator_model::error::{Error, ErrorKind, Result};
use stator_model::expr::{KeyCondition, Substitutions};
use stator_model::key::{HASH_NAME, Key, hash64, partition_prefix};
use stator_model::schema::KeySchema;
use stator_model::sync::RwLock;
use stator_proto::v1::{DescribeRoutesResponse, RouteHint};
use tokio::time::Instant;

#[cfg(test)]
mod tests;

/// The minimum time between two requests for the routes of a table.
const REFRESH_PAUSE: Duration = Duration::from_millis(200);
/// Routes in use are requested again after this time. Followers can move without any sign to a
/// client that calls only leaders.
const REFRESH_AFTER: Duration = Duration::from_secs(30);

/// The routes of all tables that the client has used.
#[derive(Debug, Default)]
pub(super) struct RouteCache {
    tables: RwLock<BTreeMap<String, TableEntry>>,
    turn: AtomicUsize,
}

#[derive(Debug, Default)]
struct TableEntry {
    routes: Option<Arc<TableRoutes>>,
    refreshing: bool,
    refreshed: Option<Instant>,
}

/// The routes of one table.
#[derive(Clone, Debug)]
struct TableRoutes {
    table_id: u32,
    schema: KeySchema,
    generation: u64,
    /// The endpoints of the nodes with replicas.
    endpoints: Vec<String>,
    received: Instant,
    /// The partitions, in the order of their ranges.
    partitions: Vec<Partition>,
}

#[derive(Clone, Debug)]
struct Partition {
    first_hash: u64,
    last_hash: u64,
    leader: Option<Arc<str>>,
    replicas: Vec<Arc<str>>,
}

/// The nodes to try first for a request.
#[derive(Debug, Default)]
pub(super) struct Preference<'a> {
    table_name: Option<&'a str>,
    hash: Option<u64>,
    /// Whether the first endpoint is that of the leader.
    has_leader: bool,
    endpoints: Vec<Arc<str>>,
}

impl Preference<'_> {
    /// The table, if the request reads or writes its items.
    pub(super) const fn table_name(&self) -> Option<&str> {
        self.table_name
    }

    /// The nodes to try first, in order.
    pub(super) fn endpoints(&self) -> &[Arc<str>] {
        &self.endpoints
    }

    /// Whether this node was expected to be the leader.
    pub(super) fn leads(&self, endpoint: &str) -> bool {
        self.has_leader && *self.endpoints[0] == *endpoint
    }
}

impl RouteCache {
    /// Returns the nodes to try first for this request.
    pub(super) fn preference<'a>(&self, request: &'a Request) -> Preference<'a> {
        let Some((table_name, strongly)) = target(request) else { return Preference::default() };
        let mut preference = Preference { table_name: Some(table_name), ..Preference::default() };
        let Some(routes) = self.routes(table_name) else { return preference };
        // Without a valid key, send the request to any node, which returns the error.
        preference.hash = hash_of(request, &routes.schema);
        let Some(partition) = preference.hash.and_then(|hash| routes.partition(hash)) else {
            return preference;
        };
        let mut endpoints = partition.replicas.clone();
        if !endpoints.is_empty() {
            let turn = self.turn.fetch_add(1, Ordering::Relaxed) % endpoints.len();
            endpoints.rotate_left(turn);
        }
        if let (true, Some(leader)) = (strongly, &partition.leader) {
            endpoints.retain(|endpoint| endpoint != leader);
            endpoints.insert(0, leader.clone());
            preference.has_leader = true;
        }
        preference.endpoints = endpoints;
        preference
    }

    /// Whether recent routes of a table are known.
    pub(super) fn knows(&self, table_name: &str) -> bool {
        self.routes(table_name).is_some_and(|routes| routes.received.elapsed() < REFRESH_AFTER)
    }

    /// The endpoints in the routes of all tables.
    pub(super) fn endpoints(&self) -> BTreeSet<String> {
        let tables = self.tables.read();
        let routes = tables.values().filter_map(|entry| entry.routes.as_ref());
        let endpoints: BTreeSet<&String> = routes.flat_map(|routes| &routes.endpoints).collect();
        endpoints.into_iter().cloned().collect()
    }

    /// Stores the routes of a table, unless newer ones are known.
    ///
    /// # Errors
    /// `InternalServerError` if the routes are invalid.
    pub(super) fn install(&self, table_name: &str, response: DescribeRoutesResponse) -> Result<()> {
        let routes = TableRoutes::from_wire(response)?;
        self.change(table_name, |entry| {
            let newer = entry.routes.as_ref().is_some_and(|known| {
                known.table_id == routes.table_id && known.generation > routes.generation
            });
            if !newer {
                entry.routes = Some(Arc::new(routes));
            }
        });
        Ok(())
    }

    /// Removes the routes of a table.
    pub(super) fn forget(&self, table_name: &str) {
        self.tables.write().remove(table_name);
    }

    /// Updates the leader of a partition. Returns false if the hint does not fit the known routes.
    pub(super) fn update_leader(&self, table_name: &str, hint: &RouteHint) -> bool {
        let leader =
            (!hint.leader_endpoint.is_empty()).then(|| hint.leader_endpoint.as_str().into());
        self.update_partition(table_name, hint.first_hash, |routes, partition| {
            let fits = routes.0 == hint.table_id
                && routes.1 <= hint.generation
                && partition.first_hash == hint.first_hash
                && partition.last_hash == hint.last_hash;
            if fits {
                partition.leader = leader;
            }
            fits
        })
    }

    /// Removes this node as the leader of the request's partition.
    pub(super) fn remove_leader(
        &self,
        table_name: &str,
        preference: &Preference<'_>,
        endpoint: &str,
    ) {
        let Some(hash) = preference.hash else { return };
        self.update_partition(table_name, hash, |_, partition| {
            if partition.leader.as_deref() == Some(endpoint) {
                partition.leader = None;
            }
            true
        });
    }

    /// Starts a refresh of a table's routes, which lasts until [`end_refresh`](Self::end_refresh).
    /// Returns false if a refresh is in progress or ended less than `REFRESH_PAUSE` ago.
    pub(super) fn begin_refresh(&self, table_name: &str) -> bool {
        let now = Instant::now();
        self.change(table_name, |entry| {
            let recently = entry.refreshed.is_some_and(|then| now < then + REFRESH_PAUSE);
            let begin = !entry.refreshing && !recently;
            entry.refreshing |= begin;
            begin
        })
    }

    /// Records that the refresh of a table's routes has ended, so that another can start after
    /// `REFRESH_PAUSE`.
    pub(super) fn end_refresh(&self, table_name: &str) {
        let mut tables = self.tables.write();
        if let Some(entry) = tables.get_mut(table_name) {
            entry.refreshing = false;
            entry.refreshed = Some(Instant::now());
        }
    }

    fn routes(&self, table_name: &str) -> Option<Arc<TableRoutes>> {
        let tables = self.tables.read();
        tables.get(table_name)?.routes.clone()
    }

    fn change<T>(&self, table_name: &str, change: impl FnOnce(&mut TableEntry) -> T) -> T {
        let mut tables = self.tables.write();
        change(tables.entry(table_name.to_owned()).or_default())
    }

    /// Updates the partition that contains this hash. `change` also receives the table's id and
    /// generation.
    fn update_partition(
        &self,
        table_name: &str,
        hash: u64,
        change: impl FnOnce((u32, u64), &mut Partition) -> bool,
    ) -> bool {
        let mut tables = self.tables.write();
        let routes = tables.get_mut(table_name).and_then(|entry| entry.routes.as_mut());
        let Some(routes) = routes.map(Arc::make_mut) else { return false };
        let table = (routes.table_id, routes.generation);
        routes.position(hash).is_some_and(|at| change(table, &mut routes.partitions[at]))
    }
}

impl TableRoutes {
    fn from_wire(response: DescribeRoutesResponse) -> Result<Self> {
        let broken = |what: &str| {
            Error::new(ErrorKind::InternalServerError, format!("Invalid routes: {what}"))
        };
        if response.hash_name != HASH_NAME {
            return Err(broken("unknown hash function"));
        }
        let schema = response.key_schema.ok_or_else(|| broken("no key schema"))?;
        let nodes: BTreeMap<u64, Arc<str>> =
            response.nodes.into_iter().map(|node| (node.node_id, node.endpoint.into())).collect();
        let mut partitions: Vec<_> = response
            .partitions
            .into_iter()
            .map(|partition| Partition {
                first_hash: partition.first_hash,
                last_hash: partition.last_hash,
                leader: partition.leader_node_id.and_then(|id| nodes.get(&id).cloned()),
                replicas: partition
                    .replica_node_ids
                    .iter()
                    .filter_map(|id| nodes.get(id).cloned())
                    .collect(),
            })
            .collect();
        partitions.sort_by_key(|partition| partition.first_hash);
        Ok(Self {
            table_id: response.table_id,
            schema: schema.try_into()?,
            generation: response.generation,
            endpoints: nodes.values().map(ToString::to_string).collect(),
            received: Instant::now(),
            partitions,
        })
    }

    fn position(&self, hash: u64) -> Option<usize> {
        let after = self.partitions.partition_point(|partition| partition.first_hash <= hash);
        let at = after.checked_sub(1)?;
        self.partitions.get(at).filter(|partition| hash <= partition.last_hash).map(|_| at)
    }

    fn partition(&self, hash: u64) -> Option<&Partition> {
        self.partitions.get(self.position(hash)?)
    }
}

/// Returns the table whose items a request reads or writes, and whether only the leader can serve
/// it. `None` for batches, which concern many partitions, and for operations on tables. Any node
/// can receive those.
fn target(request: &Request) -> Option<(&str, bool)> {
    let strongly = match request {
        Request::PutItem(_) | Request::UpdateItem(_) | Request::DeleteItem(_) => true,
        // The leader of the first item's partition coordinates a transaction.
        Request::TransactWriteItems(_) | Request::TransactGetItems(_) => true,
        Request::GetItem(get) => get.consistent_read,
        Request::Query(query) => query.consistent_read.unwrap_or(true),
        Request::Scan(scan) => scan.consistent_read.unwrap_or(true),
        _ => return None,
    };
    Some((request.table_name(), strongly))
}

/// Returns the hash of the request's partition key. `None` if it has no valid one.
fn hash_of(request: &Request, schema: &KeySchema) -> Option<u64> {
    let key = match request {
        Request::PutItem(put) => key_of_encoded(schema, &put.item),
        Request::UpdateItem(update) => Key::of_key_attributes(schema, &update.key),
        Request::DeleteItem(delete) => Key::of_key_attributes(schema, &delete.key),
        Request::GetItem(get) => Key::of_key_attributes(schema, &get.key),
        Request::Scan(scan) => Key::of_key_attributes(schema, scan.exclusive_start_key.as_ref()?),
        Request::Query(query) => return hash_of_query(query, schema),
        Request::TransactWriteItems(transaction) => match transaction.actions.first()? {
            TransactAction::Put(put) => key_of_encoded(schema, &put.item),
            TransactAction::Update(update) => Key::of_key_attributes(schema, &update.key),
            TransactAction::Delete(delete) => Key::of_key_attributes(schema, &delete.key),
            TransactAction::Check(check) => Key::of_key_attributes(schema, &check.key),
            _ => return None,
        },
        Request::TransactGetItems(transaction) => {
            Key::of_key_attributes(schema, &transaction.gets.first()?.key)
        }
        _ => return None,
    };
    key.ok().map(|key| key.hash())
}

fn hash_of_query(query: &Query, schema: &KeySchema) -> Option<u64> {
    let names = &query.expression_attribute_names;
    let values = &query.expression_attribute_values;
    let mut substitutions = Substitutions::new(names, values).ok()?;
    let text = &query.key_condition_expression;
    let index = query.index_name.as_deref().and_then(|name| schema.local_index(name));
    let order = schema.ordered_by(index.map(|(_, index)| index));
    let condition = KeyCondition::parse(text, &mut substitutions, &order).ok()?;
    Some(hash64(&partition_prefix(schema, &condition.partition).ok()?))
}
