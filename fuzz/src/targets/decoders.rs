//! Targets for every decoder and parser of untrusted bytes. None may panic, and decoded values must
//! survive a round trip.

use bytes::Bytes;
use stator_model::api::{GetItemAnswer, Names, Values};
use stator_model::expr::{
    Condition, ExpressionKind, KeyCondition, Projection, SortCondition, Substitutions, Update,
};
use stator_model::key::Key;
use stator_model::partiql::{Diagnosis, ReadOptions, Statement, TransactStatement};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
use stator_model::{Answer, AttributeValue, EncodedItem, Item, Number, Request};
use stator_proto::json as as_json;
use stator_proto::operation::{decode_answer, decode_request, encode_answer, encode_request};
use stator_proto::peer::v1::Operation;
use stator_storage::configuration::{Configuration, Role};
use stator_storage::engine::Change;
use stator_storage::item::Region;
use stator_storage::key::EngineKey;
use stator_storage::partition::ReplicaState;
use stator_storage::partition::entry::Write;

use super::planted;

/// Reads any bytes as a stored item. If they are the canonical form of `tree`, the results agree.
fn read_as_stored(stored: &EncodedItem, tree: Option<&Item>) {
    let filter = b"contains(l, m.x) OR size(s) > a OR contains(ns, :n) OR l[1] BETWEEN n AND a";
    let filter = parsed(filter, |text, with| Condition::parse(ExpressionKind::Filter, text, with));
    let projection = parsed(b"a, l[0].x, l[2], m.x, s", Projection::parse).expect("valid");
    let update = parsed(b"SET b = if_not_exists(l[0], :n) REMOVE m", Update::parse).expect("valid");
    let holds = filter.expect("valid").holds_stored(stored);
    let (part, after) = (projection.project_stored(stored), update.apply_stored(stored));
    let (size, mut json) = (stored.stored_size(), Vec::new());
    let written = as_json::write_answer(&mut json, &as_json::Stored(stored));
    let Some(tree) = tree else { return };
    assert!(holds.is_ok() && written.is_ok());
    assert_eq!(size, Ok(stator_model::size::item_size(tree)));
    assert_eq!(part, Ok(EncodedItem::encode(&projection.project(tree))));
    assert_eq!(after, update.apply(tree).map(|it| EncodedItem::encode(&it)));
    let mut plain = Vec::new();
    as_json::write_answer(&mut plain, &as_json::TypedItem(tree)).expect("valid");
    assert_eq!(json, plain);
    let (text, mut values_left) = (std::str::from_utf8(&json).expect("text"), usize::MAX);
    let again = as_json::read_item(text, &mut Default::default(), &mut values_left);
    assert_eq!(again.as_ref(), Some(stored));
}

/// Encoded items: every item that decodes has a canonical form, which decodes to the same item.
pub fn items(data: &[u8]) {
    let given = EncodedItem::from_bytes(Bytes::copy_from_slice(data));
    let decoded = given.decode();
    let checked = given.check();
    assert_eq!(decoded.is_ok(), checked.is_ok(), "{decoded:?} {checked:?}");
    read_as_stored(&given, decoded.as_ref().ok().filter(|it| EncodedItem::encode(it) == given));
    let Ok(item) = decoded else { return };
    let canonical = EncodedItem::encode(&item);
    assert_eq!(canonical.decode().as_ref(), Ok(&item));
    let (made, size) = given.canonicalize().expect("a valid item has a canonical form");
    assert_eq!(made, canonical);
    read_as_stored(&canonical, Some(&item));
    assert_eq!(size, stator_model::size::item_size(&item));
    for name in item.keys() {
        assert_eq!(canonical.attribute(name).as_ref().map(Option::as_ref), Ok(item.get(name)));
    }
    let lists = || item.values().filter_map(|value| value.as_l());
    planted::bug(&[&|| lists().any(|list| list.len() > 2), &|| {
        lists().flatten().any(|value| value.as_m().is_some())
    }]);
}

/// Single attribute values.
pub fn values(data: &[u8]) {
    let Ok(value) = stator_model::codec::value_from_bytes(&Bytes::copy_from_slice(data)) else {
        return;
    };
    let bytes = stator_model::codec::value_to_bytes(&value);
    assert_eq!(stator_model::codec::value_from_bytes(&bytes).as_ref(), Ok(&value));
    planted::bug(&[&|| depth(&value) > 4, &|| depth(&value) > 5, &|| depth(&value) > 6]);
}

/// The nesting depth of a value.
fn depth(value: &AttributeValue) -> usize {
    match value {
        AttributeValue::L(list) => 1 + list.iter().map(depth).max().unwrap_or(0),
        AttributeValue::M(map) => 1 + map.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Numbers, as text and as bytes of a key.
pub fn numbers(data: &[u8]) {
    let text = std::str::from_utf8(data).ok();
    if let Some(number) = text.and_then(|text| text.parse::<Number>().ok()) {
        assert_eq!(number.to_string().parse::<Number>().as_ref(), Ok(&number));
        let mut bytes = Vec::new();
        number.encode_key(&mut bytes);
        assert_eq!(Number::decode_key(&mut &*bytes), Some(number));
        let _ = number.checked_add(&number);
        assert_eq!(number.checked_sub(&number).as_ref(), Ok(&Number::from(0u64)));
        planted::bug(&[&|| number.to_f64() < -1e20, &|| number.to_f64() < -1e80, &|| {
            number.size() > 8
        }]);
    }
    let mut rest = data;
    if let Some(number) = Number::decode_key(&mut rest) {
        let mut bytes = Vec::new();
        number.encode_key(&mut bytes);
        assert_eq!(&data[..data.len() - rest.len()], bytes, "there is one encoding of {number}");
    }
}

fn schemas() -> Vec<KeySchema> {
    let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    let types = [KeyType::S, KeyType::N, KeyType::B];
    let mut schemas = Vec::new();
    for partition in types {
        schemas.push(KeySchema::new(attribute("p", partition), None));
        for sort in types {
            let sort = Some(attribute("s", sort));
            schemas.push(KeySchema::new(attribute("p", partition), sort));
        }
    }
    schemas
}

/// Primary keys of every type, as bytes.
pub fn keys(data: &[u8]) {
    for schema in schemas() {
        let Some(key) = Key::from_encoded(&schema, Bytes::copy_from_slice(data)) else { continue };
        let attributes = key.to_attributes(&schema);
        let again = Key::of_key_attributes(&schema, &attributes).expect("a key's own attributes");
        assert_eq!(again.bytes(), key.bytes(), "there is one encoding of {attributes:?}");
        assert_eq!(again.hash(), key.hash());
        let text = || attributes.get("p").and_then(|value| value.as_s()).unwrap_or_default();
        let number = || attributes.get("s").and_then(|value| value.as_n()).map(Number::to_f64);
        planted::bug(&[&|| text().contains('\0'), &|| text().len() > 5, &|| {
            number().is_some_and(|number| number > 1e9)
        }]);
    }
}

/// Name placeholders, and value placeholders of various types, for expressions.
fn placeholders() -> (Names, Values) {
    let name = |placeholder: &str, name: &str| (placeholder.to_owned(), name.to_owned());
    let value = |placeholder: &str, value| (placeholder.to_owned(), value);
    let names = Names::from([name("#a", "a"), name("#b", "b"), name("#n", "name")]);
    let text = AttributeValue::from("text");
    let values = Values::from([
        value(":s", text.clone()),
        value(":n", 7.into()),
        value(":b", Bytes::from_static(b"bytes").into()),
        value(":t", true.into()),
        value(":ss", AttributeValue::Ss(["a".to_owned(), "b".to_owned()].into())),
        value(":ns", AttributeValue::Ns([Number::from(1u64)].into())),
        value(":l", AttributeValue::L(vec![text.clone(), 1.into()])),
        value(":m", AttributeValue::M([("x".to_owned(), text)].into())),
        value(":type", "S".into()),
    ]);
    (names, values)
}

/// An item with values of various types, under the names that the corpus uses.
fn sample() -> Item {
    let (_, values) = placeholders();
    let mut item: Item = values
        .into_iter()
        .map(|(name, value)| (name.trim_start_matches(':').to_owned(), value))
        .collect();
    item.insert("a".to_owned(), 1.into());
    item.insert("name".to_owned(), "text".into());
    item
}

/// Parses `data` as an expression. Unused placeholders are allowed.
fn parsed<T>(
    data: &[u8],
    parse: impl Fn(&str, &mut Substitutions<'_>) -> stator_model::Result<T>,
) -> Option<T> {
    let text = std::str::from_utf8(data).ok()?;
    let (names, values) = placeholders();
    let mut substitutions = Substitutions::new(&names, &values).expect("valid placeholders");
    parse(text, &mut substitutions).ok()
}

/// Condition and filter expressions, parsed and evaluated.
pub fn conditions(data: &[u8]) {
    for kind in [ExpressionKind::Condition, ExpressionKind::Filter] {
        if let Some(condition) = parsed(data, |text, with| Condition::parse(kind, text, with)) {
            let _ = condition.holds(&Item::new());
            let holds = condition.holds(&sample());
            planted::bug(&[
                &|| condition.paths().any(|path| path.levels() > 2),
                &|| condition.paths().count() > 3,
                &|| holds,
            ]);
        }
    }
}

/// Update expressions: applying one gives a valid item or an error.
pub fn updates(data: &[u8]) {
    let Some(update) = parsed(data, Update::parse) else { return };
    for before in [sample(), Item::new()] {
        if let Ok(after) = update.apply(&before) {
            let encoded = EncodedItem::encode(&after);
            assert_eq!(encoded.decode().as_ref(), Ok(&after));
            assert_eq!(update.apply_stored(&EncodedItem::encode(&before)), Ok(encoded));
            let touched = update.touched(&after);
            assert!(touched.keys().all(|name| after.contains_key(name)));
            let list = || after.get("l").and_then(|list| list.as_l()).map_or(0, <[_]>::len);
            planted::bug(&[&|| list() > 3, &|| !after.contains_key("s"), &|| {
                after.get("n") == Some(&14.into())
            }]);
        }
    }
}

/// Projection expressions: the result has only attributes of the original item.
pub fn projections(data: &[u8]) {
    let Some(projection) = parsed(data, Projection::parse) else { return };
    let whole = sample();
    let cut = projection.project(&whole);
    assert!(cut.keys().all(|name| whole.contains_key(name)));
    let stored = projection.project_stored(&EncodedItem::encode(&whole));
    assert_eq!(stored, Ok(EncodedItem::encode(&cut)));
    assert_eq!(projection.project(&Item::new()), Item::new());
    planted::bug(&[&|| cut.len() > 4, &|| cut.len() > 5, &|| cut.len() > 6]);
}

/// Key condition expressions.
pub fn key_conditions(data: &[u8]) {
    for schema in schemas() {
        let parse =
            |text: &str, with: &mut Substitutions<'_>| KeyCondition::parse(text, with, &schema);
        let Some(condition) = parsed(data, parse) else { continue };
        let opened = || data.iter().filter(|byte| **byte == b'(').count();
        planted::bug(&[
            &|| matches!(condition.sort, Some(SortCondition::Between(..))),
            &|| opened() > 0,
            &|| opened() > 1,
        ]);
    }
}

/// PartiQL statements, planned for tables with all kinds of keys. The request can then be prepared,
/// or is refused.
pub fn partiql(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    drop(Diagnosis::of(text));
    let parameters = [AttributeValue::from("text"), 7.into()];
    let used = text.matches('?').count().min(parameters.len());
    if let Ok(statement) = TransactStatement::parse(text, &parameters[..used]) {
        for schema in schemas() {
            drop(statement.plan(&schema, true));
        }
    }
    let Ok(statement) = Statement::parse(text, &parameters[..used]) else { return };
    for schema in schemas() {
        let Ok(plan) = statement.plan(&schema, &[], ReadOptions::default()) else { continue };
        if plan.parts > 1 {
            let last = ReadOptions { part: plan.parts - 1, ..ReadOptions::default() };
            // The conditions of one part may be invalid by themselves.
            drop(statement.plan(&schema, &[], last));
        }
        match &plan.request {
            Request::GetItem(get) => drop(get.prepare(&schema)),
            Request::Query(query) => drop(query.prepare(&schema)),
            Request::Scan(scan) => drop(scan.prepare(&schema)),
            Request::PutItem(put) => drop(put.prepare(&schema)),
            Request::UpdateItem(update) => drop(update.prepare(&schema)),
            Request::DeleteItem(delete) => drop(delete.prepare(&schema)),
            other => panic!("no statement is a {}", other.operation()),
        }
        let item = Some(EncodedItem::encode(&sample()));
        plan.answer(Ok(Answer::GetItem(GetItemAnswer { item }))).expect("an answer");
        let Request::Query(query) = &plan.request else { continue };
        planted::bug(&[&|| query.filter_expression.is_some(), &|| !query.scan_index_forward]);
    }
}

/// Segments of the log.
pub fn log_segments(data: &[u8]) {
    let groups = stator_storage::log::fuzz_segment(data);
    planted::bug(&[
        &|| groups.values().any(|group| group.terms.len() > 1),
        &|| groups.values().any(|group| group.terms.len() > 1 && group.terms[0] < group.terms[1]),
        &|| groups.len() > 1,
    ]);
}

/// Entries of a partition's log.
pub fn entries(data: &[u8]) {
    let Some(entry) = stator_storage::partition::entry::fuzz_decode(data) else { return };
    planted::bug(&[
        &|| entry.header.asks_for_sums,
        &|| entry.header.generation > 1 << 40,
        &|| entry.header.counters.item_count > 1 << 40,
        &|| matches!(entry.writes.last(), Some(Write::Plain(Change::Delete(key))) if key.starts_with(&[0])),
    ]);
}

/// Stored items with their headers.
pub fn stored_items(data: &[u8]) {
    let Some(stored) = stator_storage::item::fuzz_open(data) else { return };
    planted::bug(&[
        &|| stored.stamp.time > 1 << 56,
        &|| stored.stamp.region == Region::new("eu-2").expect("a name"),
        &|| stored.item.decode().is_ok_and(|item| !item.is_empty() && !item.contains_key("p")),
    ]);
}

/// Keys of the engine.
pub fn engine_keys(data: &[u8]) {
    let Some(EngineKey::Item { table_id, hash, key }) = stator_storage::key::fuzz_decode(data)
    else {
        return;
    };
    planted::bug(&[&|| table_id > 1 << 24, &|| hash < 1 << 48, &|| key.len() > 20]);
}

/// Stored partition specs.
pub fn specs(data: &[u8]) {
    let Some(spec) = stator_storage::partition::spec::fuzz_decode(data) else { return };
    planted::bug(&[
        &|| spec.generation > 1 << 40,
        &|| spec.key_schema.partition.key_type == KeyType::B,
        &|| spec.members.iter().any(|member| member.node > 1 << 40),
        &|| !spec.table_name.starts_with("music"),
    ]);
}

/// Records of a replica's applied state.
pub fn applied_records(data: &[u8]) {
    let Some(record) = stator_storage::partition::record::fuzz_decode(data) else { return };
    planted::bug(&[
        &|| record.state == ReplicaState::AwaitingSnapshot,
        &|| record.counters.item_count > record.counters.size_bytes,
        &|| record.mark.index < record.mark.term,
        &|| record.mark.voters.iter().any(|voter| *voter > 1 << 40),
    ]);
}

/// Locks, commit records, tokens and summaries of transactions.
pub fn transaction_records(data: &[u8]) {
    let kinds = stator_storage::partition::transactions::records::fuzz_decode(data);
    planted::bug(&[&|| kinds > 0, &|| data.len() > 100, &|| data.ends_with(&[3])]);
}

/// The members of a group, as log entries and peers carry them.
pub fn configurations(data: &[u8]) {
    let Some(configuration) = Configuration::decode(data) else { return };
    assert_eq!(configuration.encode(), data);
    let left = configuration.after_joint(configuration.index);
    assert_eq!(Configuration::decode(&left.encode()).as_ref(), Some(&left));
    planted::bug(&[&|| configuration.index > 1 << 40, &|| !configuration.is_joint(), &|| {
        configuration.with_role(|role| role == Role::Retired).count() > 0
    }]);
}

/// Change log records.
pub fn changes(data: &[u8]) {
    let Some(change) = stator_storage::partition::change::fuzz_decode(data) else { return };
    planted::bug(&[
        &|| change.by_itself,
        &|| change.existed && !change.exists,
        &|| change.old.is_some() && change.new.is_none(),
        &|| change.stamp.time > change.wall_ms,
    ]);
}

/// Settings of partitions.
pub fn settings(data: &[u8]) {
    let Some(settings) = stator_storage::partition::settings::fuzz_decode(data) else { return };
    planted::bug(&[
        &|| settings.version > 1 << 40,
        &|| settings.streams.iter().any(|stream| stream.last < Some(stream.first)),
        &|| settings.expiry.as_ref().is_some_and(|expiry| expiry.is_queued),
    ]);
}

/// Frames of snapshots.
pub fn snapshot_frames(data: &[u8]) {
    let Some(items) = stator_storage::partition::snapshot::fuzz_frames(data) else { return };
    planted::bug(&[
        &|| !items.is_empty(),
        &|| items.iter().any(|(_, value)| value.len() < 64),
        &|| items.iter().any(|(key, _)| key.len() > 24),
    ]);
}

/// Splits an input into the operation (the first byte) and the message.
fn operation(data: &[u8]) -> Option<(Operation, Bytes)> {
    let (first, rest) = data.split_first()?;
    let operation = Operation::try_from(i32::from(*first)).ok()?;
    Some((operation, Bytes::copy_from_slice(rest)))
}

/// Requests of every operation, decoded, validated and prepared. Encoding a request for forwarding
/// must not change it.
pub fn requests(data: &[u8]) {
    let Some((operation, bytes)) = operation(data) else { return };
    let Ok(request) = decode_request(operation, bytes) else { return };
    let _ = request.validate();
    for schema in schemas() {
        match &request {
            Request::PutItem(put) => drop(put.prepare(&schema)),
            Request::UpdateItem(update) => drop(update.prepare(&schema)),
            Request::DeleteItem(delete) => drop(delete.prepare(&schema)),
            Request::GetItem(get) => drop(get.prepare(&schema)),
            Request::Query(query) => drop(query.prepare(&schema)),
            Request::Scan(scan) => drop(scan.prepare(&schema)),
            Request::BatchGetItem(batch) => {
                batch.request_items.values().for_each(|wanted| drop(wanted.prepare(&schema)));
            }
            Request::BatchWriteItem(batch) => {
                for writes in batch.request_items.values() {
                    drop(stator_model::write::prepare_batch(writes, &schema));
                }
            }
            _ => {}
        }
    }
    // An empty key, which validation refuses, is encoded like a missing key. So compare only after
    // the first round trip.
    let again = |request| {
        let (operation, bytes) = encode_request(request).expect("a decoded message encodes");
        decode_request(operation, bytes).expect("an encoded message decodes")
    };
    let once = again(request);
    assert_eq!(again(once.clone()), once);
    let Request::Query(query) = &once else { return };
    planted::bug(&[
        &|| query.filter_expression.is_some(),
        &|| query.limit.is_some_and(|limit| limit > 1000),
        &|| query.exclusive_start_key.as_ref().is_some_and(|key| key.len() == 1),
    ]);
}

/// Answers of every operation.
pub fn answers(data: &[u8]) {
    let Some((operation, bytes)) = operation(data) else { return };
    let Ok(answer) = decode_answer(operation, bytes) else { return };
    // An empty key, which no node returns, is encoded like a missing key. So compare only after the
    // first round trip.
    let again = |answer| {
        let bytes = encode_answer(answer).expect("a decoded message encodes");
        decode_answer(operation, bytes).expect("an encoded message decodes")
    };
    let once = again(answer);
    assert_eq!(again(once.clone()), once);
    let Answer::Query(page) = &once else { return };
    planted::bug(&[&|| page.items.len() > 2, &|| page.count > page.scanned_count, &|| {
        page.last_evaluated_key.is_none()
    }]);
}

/// JSON, plain and DynamoDB's.
pub fn json(data: &[u8]) {
    let Ok(value) = as_json::parse(data) else { return };
    if let Ok(item) = as_json::item_from_dynamodb_json(&value) {
        let again = as_json::item_from_dynamodb_json(&as_json::item_to_dynamodb_json(&item));
        assert_eq!(again.as_ref(), Ok(&item));
        let lists = || item.values().filter_map(|value| value.as_l());
        planted::bug(&[
            &|| lists().any(|list| list.len() > 1),
            &|| lists().flatten().any(|value| value.as_n().is_some()),
            &|| item.len() > 10,
        ]);
    }
    if let Ok(item) = as_json::item_from_plain_json(&value) {
        // Plain JSON has fewer types: a second pass changes nothing more.
        let plain = as_json::item_to_plain_json(&item);
        let again = as_json::item_from_plain_json(&plain).expect("the output parses");
        assert_eq!(as_json::item_to_plain_json(&again), plain);
    }
}

/// Requests of DynamoDB's API: the name of the operation, a line end, and JSON.
pub fn dynamodb(data: &[u8]) {
    let is_valid = stator_server::fuzz_request(data);
    let count = |text: &[u8]| data.windows(text.len()).filter(|part| *part == text).count();
    planted::bug(&[
        &|| is_valid && count(b"{\"L\":[") > 1,
        &|| is_valid && count(b"{\"M\":{") > 1,
        &|| is_valid && count(b"{\"N\":\"7\"}") > 1,
    ]);
}

/// Signed DynamoDB requests: the decoded body is the same whether or not the signature is checked.
pub fn signatures(data: &[u8]) {
    let body = stator_server::fuzz_signature(data);
    let head = || data.split(|byte| *byte == b'\n').take_while(|line| !line.is_empty()).count();
    planted::bug(&[&|| body.is_some(), &|| head() > 11, &|| head() > 12]);
}

/// Lane frames in both directions.
pub fn lanes(data: &[u8]) {
    let calls = stator_proto::lane::fuzz_read(data);
    planted::bug(&[
        &|| calls.len() > 1,
        &|| calls.last().is_some_and(|call| call.left_ms == 0),
        &|| calls.last().is_some_and(|call| call.name.len() > 20),
        &|| calls.last().is_some_and(|call| call.operation == Some(Operation::UpdateItem)),
    ]);
}
