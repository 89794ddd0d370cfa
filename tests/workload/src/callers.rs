//! The eight clients that create the load, each with one call at a time. Half of the calls go to a
//! few hot items, to cause contention.
//!
//! Half of the clients send requests to the leaders, and the others to any node, which forwards
//! them.
//!
//! A client repeats a request only if it was certainly not applied. A call with an unknown outcome
//! stays open until the end of the history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_client::api::{
    BatchGetItem, BatchWriteItem, GetItem, KeysAndAttributes, Query, WriteRequest,
};
use stator_client::{AttributeValue, Client, EncodedItem, Error, GrpcTransport, Item, KeyType};
use stator_sim::history::{Input, Output};
use stator_sim::requests::{self, Write, content_of, id_of, output_of};
use stator_sim::rng::Rng;
use stator_test_support::wait::PATIENCE;
use tokio::time::Instant;

use crate::call_log::{Call, CallLog, ITEMS, Part, PartResult};

pub const TABLE: &str = "chaos";
const CALLERS: usize = 8;

/// A client that calls the database.
pub struct Caller {
    number: usize,
    client: Client,
    call_log: Arc<CallLog>,
}

/// The running clients.
pub struct Callers {
    call_log: Arc<CallLog>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Callers {
    /// Starts the clients. Each pauses for up to `pause` between its calls.
    pub fn start(
        endpoints: &[String],
        seed: u64,
        pause: Duration,
        call_log: &Arc<CallLog>,
    ) -> Self {
        let mut rng = Rng::new(seed);
        let task = |number| {
            let timeout = Duration::from_millis(rng.between(700, 4_000));
            let caller = Caller::new(number, endpoints, timeout, call_log);
            tokio::spawn(caller.work(rng.fork(), pause))
        };
        Self { call_log: call_log.clone(), tasks: (0..CALLERS).map(task).collect() }
    }

    /// Waits until every client gets successful answers for every operation again, without
    /// reconnecting.
    ///
    /// # Errors
    /// An operation or a client still has too few successful calls after `PATIENCE`.
    pub async fn are_served(&self) -> Result<(), String> {
        let since_ns = self.call_log.now_ns();
        let deadline = Instant::now() + PATIENCE;
        while let Err(why) = self.call_log.has_seen_enough(CALLERS, since_ns) {
            if Instant::now() > deadline {
                return Err(format!("after the last fault {why}"));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Lets the clients finish their calls, and stops them.
    pub async fn stop(self) {
        self.call_log.stop_clients();
        for task in self.tasks {
            task.await.expect("callers do not panic");
        }
    }
}

fn key(collection: &str, item: &str) -> Item {
    Item::from([("id".to_owned(), collection.into()), ("part".to_owned(), item.into())])
}

/// Returns the partition key of an item, and its position in the collection.
fn place_of(item: &EncodedItem) -> Option<(String, usize)> {
    let key = item.attributes(&["id", "part"]).ok()?;
    let part = key.get("part")?.as_s()?;
    let at = ITEMS.iter().position(|name| *name == part)?;
    Some((key.get("id")?.as_s()?.to_owned(), at))
}

impl Caller {
    /// Creates a client with this timeout.
    pub fn new(
        number: usize,
        endpoints: &[String],
        timeout: Duration,
        call_log: &Arc<CallLog>,
    ) -> Self {
        let transport = GrpcTransport::builder().endpoints(endpoints.to_vec());
        let transport = transport.direct(number.is_multiple_of(2)).build().expect("endpoints");
        let client = Client::builder(transport).timeout(timeout).build();
        Self { number, client, call_log: call_log.clone() }
    }

    async fn work(self, mut rng: Rng, pause: Duration) {
        let pause_us = u64::try_from(pause.as_micros()).unwrap_or(u64::MAX);
        while !self.call_log.is_stopped() {
            let (call, parts) = self.call_log.draw(&mut rng);
            let pad = if rng.chance(100) { rng.between(3_000, 9_000) } else { rng.below(120) };
            self.call(call, &parts, pad as usize).await;
            tokio::time::sleep(Duration::from_micros(rng.below(pause_us))).await;
        }
    }

    /// Makes a call and records its result. Returns whether it got an answer.
    async fn call(&self, call: Call, parts: &[Part], pad: usize) -> bool {
        let names = self.call_log.names(parts);
        let keys: Vec<Item> = names.iter().map(|(name, item)| key(name, ITEMS[*item])).collect();
        let op = match (call, parts[0].input) {
            (Call::Query, _) => "Query",
            (Call::BatchGet, _) => "BatchGetItem",
            (Call::BatchWrite, _) => "BatchWriteItem",
            (Call::One, Input::Get) => "GetItem",
            (Call::One, Input::Put { .. } | Input::PutIf { .. }) => "PutItem",
            (Call::One, Input::Add { .. }) => "UpdateItem",
            (Call::One, Input::Delete { .. } | Input::DeleteIf { .. }) => "DeleteItem",
        };
        let places = self.call_log.begin(self.number, op, parts);
        let asked = match call {
            Call::One => {
                self.one(&keys[0], parts[0].input, pad).await.map(|part_result| vec![part_result])
            }
            Call::Query => self.query(&names).await,
            Call::BatchGet => self.batch_get(keys, &names).await,
            Call::BatchWrite => self.batch_write(&keys, &names, parts, pad).await,
        };
        let part_results = match asked {
            Ok(part_results) => part_results,
            Err(Failed::Database(error)) => vec![self.part_result(&error); parts.len()],
            Err(Failed::Wrong(what)) => {
                self.call_log.report_violation(format!("{op} of {names:?}: {what}"));
                vec![PartResult::Unknown; parts.len()]
            }
        };
        self.call_log.end(&places, parts, &part_results);
        part_results.iter().any(|part_result| matches!(part_result, PartResult::Answered(_)))
    }

    /// Classifies a failed call as uncertain or as having no effect. Reports a violation if no
    /// injected fault can explain the error.
    fn part_result(&self, error: &Error) -> PartResult {
        if error.is_uncertain() {
            return PartResult::Unknown;
        }
        if !error.is_unavailable() && !error.is_throttled() {
            self.call_log.report_violation(format!("a client got the error {error:?}"));
        }
        PartResult::Void
    }

    async fn one(&self, key: &Item, input: Input, pad: usize) -> Result<PartResult, Failed> {
        let table_name = TABLE.to_owned();
        let client = &self.client;
        let written = match requests::write(TABLE, key, input, pad) {
            None => {
                let key = key.clone();
                let get = GetItem { table_name, key, consistent_read: true, ..GetItem::default() };
                let found = client.execute(get).await?.item;
                return Ok(PartResult::Answered(Output::Now(content_of(found.as_ref())?)));
            }
            Some(Write::Put(put)) => client.execute(put).await.map(|done| done.attributes),
            Some(Write::Update(update)) => client.execute(update).await.map(|done| done.attributes),
            Some(Write::Delete(delete)) => client.execute(delete).await.map(|done| done.attributes),
        };
        let output = match written {
            Ok(attributes) => output_of(input, attributes.as_ref())?,
            Err(error) if error.is_conditional_check_failed() => {
                Output::Failed(content_of(error.item())?)
            }
            Err(error) => return Err(error.into()),
        };
        Ok(PartResult::Answered(output))
    }

    async fn query(&self, names: &[(String, usize)]) -> Result<Vec<PartResult>, Failed> {
        let id = AttributeValue::from(names[0].0.clone());
        let query = Query {
            table_name: TABLE.to_owned(),
            key_condition_expression: "id = :id".to_owned(),
            expression_attribute_values: [(":id".to_owned(), id)].into(),
            consistent_read: Some(true),
            ..Query::default()
        };
        let page = self.client.execute(query).await?;
        if page.last_evaluated_key.is_some() {
            return Err(Failed::Wrong("a page of a few items is not the last".to_owned()));
        }
        found(&page.items, names, &[])
    }

    async fn batch_get(
        &self,
        keys: Vec<Item>,
        names: &[(String, usize)],
    ) -> Result<Vec<PartResult>, Failed> {
        let wanted =
            KeysAndAttributes { keys, consistent_read: true, ..KeysAndAttributes::default() };
        let request_items = [(TABLE.to_owned(), wanted)].into();
        let mut answer = self.client.execute(BatchGetItem { request_items }).await?;
        let items = answer.responses.remove(TABLE).unwrap_or_default();
        let left = answer.unprocessed_keys.remove(TABLE).map(|left| left.keys).unwrap_or_default();
        found(&items, names, &left)
    }

    async fn batch_write(
        &self,
        keys: &[Item],
        names: &[(String, usize)],
        parts: &[Part],
        pad: usize,
    ) -> Result<Vec<PartResult>, Failed> {
        let write = |(key, part): (&Item, &Part)| match id_of(part.input) {
            Some(id) => stator_client::put(requests::item(key, id, pad)),
            None => stator_client::delete(key.clone()),
        };
        let writes = keys.iter().zip(parts).map(write).collect();
        let request_items = [(TABLE.to_owned(), writes)].into();
        let mut answer = self
            .client
            .execute(BatchWriteItem { request_items, ..BatchWriteItem::default() })
            .await?;
        let left = answer.unprocessed_items.remove(TABLE).unwrap_or_default();
        let place = |write: &WriteRequest| match write {
            WriteRequest::Put(item) => place_of(item),
            WriteRequest::Delete(key) => place_of(&EncodedItem::encode(key)),
        };
        let left: Vec<_> = left.iter().filter_map(place).collect();
        let part_result = |name| match left.contains(name) {
            true => PartResult::Void,
            false => PartResult::Answered(Output::Done),
        };
        Ok(names.iter().map(part_result).collect())
    }

    /// Checks the table after the last fault: writes to every partition, using these partition
    /// keys, and reads every item that was ever used.
    ///
    /// # Errors
    /// A write or a read still fails after retrying for `PATIENCE`.
    pub async fn finish(&self, of_each_partition: &[String]) -> Result<(), String> {
        of_each_partition.iter().for_each(|name| self.call_log.add(name));
        for (collection, name) in self.call_log.collections().into_iter().enumerate() {
            let deadline = Instant::now() + PATIENCE;
            let is_late = || Instant::now() > deadline;
            while of_each_partition.contains(&name) {
                let input = Input::Put { id: self.call_log.id(), old: false };
                if self.call(Call::One, &[Part { collection, item: 0, input }], 0).await {
                    break;
                }
                if is_late() {
                    return Err(format!("the partition of {name} takes no writes again"));
                }
            }
            let part = |item| Part { collection, item, input: Input::Get };
            let parts: Vec<_> = (0..ITEMS.len()).map(part).collect();
            while !self.call(Call::Query, &parts, 0).await {
                if is_late() {
                    return Err(format!("{name} cannot be read again"));
                }
            }
        }
        Ok(())
    }
}

/// Why a call has no results.
enum Failed {
    /// The database returned this error.
    Database(Error),
    /// The answer is invalid in a way that no injected fault can explain.
    Wrong(String),
}

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        Self::Database(error)
    }
}

impl From<String> for Failed {
    fn from(what: String) -> Self {
        Self::Wrong(what)
    }
}

/// Returns the read result for each requested item in `names`. Unprocessed keys (`left`) get
/// `PartResult::Void`.
fn found(
    items: &[EncodedItem],
    names: &[(String, usize)],
    left: &[Item],
) -> Result<Vec<PartResult>, Failed> {
    let mut by_place = BTreeMap::new();
    for item in items {
        let place = place_of(item).filter(|place| names.contains(place));
        let place = place.ok_or_else(|| format!("{item:?} was not asked for"))?;
        by_place.insert(place, content_of(Some(item))?);
    }
    let left: Vec<_> = left.iter().filter_map(|key| place_of(&EncodedItem::encode(key))).collect();
    let part_result = |name| match left.contains(name) {
        true => PartResult::Void,
        false => PartResult::Answered(Output::Now(by_place.get(name).copied().flatten())),
    };
    Ok(names.iter().map(part_result).collect())
}

pub async fn create(endpoints: &[String], partitions: u32) {
    let client = Client::connect(endpoints.to_vec()).expect("endpoints");
    let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
    let create = create.sort_key("part", KeyType::S).partitions(partitions).timeout(PATIENCE);
    create.send().await.expect("the table should be created");
    client.wait_until_active(TABLE).await.expect("the table should become active");
}
