//! Round trips of requests and answers, invalid messages, and a comparison of the item codec with
//! the generated types.

use std::collections::BTreeMap;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use prost::Message as _;
use stator_model::api::*;
use stator_model::error::ErrorKind;
use stator_model::schema::{
    GlobalIndex, GlobalIndexDescription, IndexProjection, IndexStatus, KeyAttribute, KeySchema,
    KeyType, LatestStream, ReplicaDescription, ReplicaStatus, StreamView, TableDescription,
    TableStatus,
};
use stator_model::{AttributeValue, Number};

use super::*;
use crate::operation::{decode_answer, decode_request, encode_answer, encode_request};
use crate::peer::v1::Operation;
use crate::v1;
use crate::v1::attribute_value::Value as Wire;

mod answers;
mod requests;

use requests::requests;

/// An item with values of any types, nested a few levels deep.
pub(crate) fn any_item() -> impl Strategy<Value = Item> {
    btree_map("[a-zü]{1,8}", any_value(), 0..5)
}

fn any_number() -> impl Strategy<Value = Number> {
    prop_oneof![
        any::<i64>().prop_map(Number::from),
        "-?[1-9][0-9]{0,37}(e-?[1-7][0-9])?".prop_map(|text| text.parse().unwrap()),
    ]
}

fn any_bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}

fn any_value() -> impl Strategy<Value = AttributeValue> {
    let leaf = prop_oneof![
        ".{0,10}".prop_map(AttributeValue::S),
        any_number().prop_map(AttributeValue::N),
        any_bytes().prop_map(AttributeValue::B),
        any::<bool>().prop_map(AttributeValue::Bool),
        Just(AttributeValue::Null),
        btree_set("[a-c]{0,3}", 1..4).prop_map(AttributeValue::Ss),
        btree_set(any_number(), 1..4).prop_map(AttributeValue::Ns),
        btree_set(any_bytes(), 1..4).prop_map(AttributeValue::Bs),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(AttributeValue::L),
            btree_map("[a-z]{1,4}", inner, 0..4).prop_map(AttributeValue::M),
        ]
    })
}

fn generated(item: &Item) -> BTreeMap<String, v1::AttributeValue> {
    item.iter().map(|(name, value)| (name.clone(), generated_value(value))).collect()
}

fn generated_value(value: &AttributeValue) -> v1::AttributeValue {
    let value = match value.clone() {
        AttributeValue::S(text) => Wire::S(text),
        AttributeValue::N(number) => Wire::N(number.to_string()),
        AttributeValue::B(bytes) => Wire::B(bytes),
        AttributeValue::Bool(value) => Wire::Bool(value),
        AttributeValue::Null => Wire::Null(true),
        AttributeValue::Ss(set) => Wire::Ss(v1::StringSet { values: set.into_iter().collect() }),
        AttributeValue::Ns(set) => {
            Wire::Ns(v1::NumberSet { values: set.iter().map(Number::to_string).collect() })
        }
        AttributeValue::Bs(set) => Wire::Bs(v1::BinarySet { values: set.into_iter().collect() }),
        AttributeValue::L(list) => {
            Wire::L(v1::List { values: list.iter().map(generated_value).collect() })
        }
        AttributeValue::M(map) => Wire::M(v1::Map { entries: generated(&map) }),
        other => panic!("{other:?} has no wire format"),
    };
    v1::AttributeValue { value: Some(value) }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn the_codec_and_the_generated_types_agree(item in any_item()) {
        let message = v1::Item { attributes: generated(&item) };
        let encoded = EncodedItem::encode(&item);
        prop_assert_eq!(&v1::Item::decode(encoded.as_bytes().clone()).unwrap(), &message);
        let bytes = Bytes::from(message.encode_to_vec());
        prop_assert_eq!(EncodedItem::from_bytes(bytes).decode().unwrap(), item);
    }

    #[test]
    fn random_bytes_do_not_panic(bytes in any_bytes(), operation in -1..16) {
        let operation = Operation::try_from(operation).unwrap_or_default();
        let _ = decode_request(operation, bytes.clone());
        let _ = decode_answer(operation, bytes);
    }

    /// Changes one byte of a valid request. Such input reaches deeper into the decoder than random
    /// bytes do.
    #[test]
    fn damaged_messages_do_not_panic(which in 0..32usize, at in any::<prop::sample::Index>(), byte: u8) {
        let requests = requests();
        let (operation, bytes) = encode_request(requests[which % requests.len()].clone()).unwrap();
        let mut bytes = bytes.to_vec();
        if !bytes.is_empty() {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        let _ = decode_request(operation, bytes.into());
    }
}

fn map(pairs: &[(&str, i32)]) -> Item {
    pairs.iter().map(|&(name, value)| (name.to_owned(), value.into())).collect()
}

fn text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn names() -> Names {
    BTreeMap::from([("#a".to_owned(), "name".to_owned())])
}

fn schema() -> KeySchema {
    let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    KeySchema::new(attribute("p", KeyType::B), Some(attribute("s", KeyType::N)))
}

fn keys() -> BTreeMap<String, KeysAndAttributes> {
    let wanted = KeysAndAttributes {
        keys: vec![map(&[("p", 1)]), map(&[("p", 2)])],
        projection_expression: text("#a"),
        expression_attribute_names: names(),
        consistent_read: true,
    };
    BTreeMap::from([
        ("one".to_owned(), wanted.clone()),
        ("two".to_owned(), KeysAndAttributes { consistent_read: false, ..wanted }),
    ])
}

fn writes() -> BTreeMap<String, Vec<WriteRequest>> {
    let put = WriteRequest::Put(EncodedItem::encode(&map(&[("p", 3)])));
    BTreeMap::from([
        ("one".to_owned(), vec![put, WriteRequest::Delete(map(&[("p", 4)]))]),
        ("two".to_owned(), vec![]),
    ])
}

fn index() -> GlobalIndex {
    let projection = IndexProjection::Include(vec!["x".to_owned()]);
    let index = GlobalIndex::new("by-year", "year", KeyType::N).sorted_by("label", KeyType::S);
    index.with_projection(projection)
}

fn source_state() -> SourceState {
    let place = Bytes::from_static(b"there");
    let (first_hash, last_hash) = (0, u64::MAX);
    SourceState {
        epoch: 1,
        deliveries: 2,
        heard_until: 3,
        knows_until: 4,
        knows_yours_until: 5,
        latest: 6,
        first_hash,
        last_hash,
        is_whole: true,
        place,
    }
}

#[test]
fn an_empty_item_and_none_differ_on_the_wire() {
    let none = v1::GetItemResponse::from(GetItemAnswer { item: None });
    let empty = v1::GetItemResponse::from(GetItemAnswer { item: Some(EncodedItem::default()) });
    assert_ne!(none.encode_to_vec(), empty.encode_to_vec());
}

#[test]
fn default_reads_are_strongly_consistent_and_ascending() {
    let query = Query::try_from(v1::QueryRequest::default()).unwrap();
    assert!(query.consistent_read.is_none() && query.scan_index_forward);
    assert_eq!(Scan::try_from(v1::ScanRequest::default()).unwrap().consistent_read, None);
    let get = v1::GetItemRequest { key: Some(Bytes::new()), ..Default::default() };
    assert!(GetItem::try_from(get).unwrap().consistent_read);
    assert!(KeysAndAttributes::try_from(v1::KeysAndAttributes::default()).unwrap().consistent_read);
}

fn refused<T: std::fmt::Debug>(result: Result<T>) -> String {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Validation);
    error.message().to_owned()
}

#[test]
fn messages_without_a_typed_form_are_refused() {
    let null = |name| {
        format!(
            "1 validation error detected: Value null at '{name}' failed to satisfy constraint: Member must not be null"
        )
    };
    assert_eq!(refused(PutItem::try_from(v1::PutItemRequest::default())), null("item"));
    assert_eq!(refused(GetItem::try_from(v1::GetItemRequest::default())), null("key"));
    assert_eq!(refused(UpdateItem::try_from(v1::UpdateItemRequest::default())), null("key"));
    assert_eq!(refused(DeleteItem::try_from(v1::DeleteItemRequest::default())), null("key"));
    assert_eq!(
        refused(CreateTable::try_from(v1::CreateTableRequest::default())),
        null("keySchema")
    );

    let put =
        v1::PutItemRequest { item: Some(Bytes::new()), return_values: 99, ..Default::default() };
    assert_eq!(
        refused(PutItem::try_from(put)),
        "1 validation error detected: Value '99' at 'returnValues' failed to satisfy constraint: Member must satisfy \
         enum value set: [ALL_NEW, UPDATED_OLD, ALL_OLD, NONE, UPDATED_NEW]"
    );
    let query = v1::QueryRequest { select: -1, ..Default::default() };
    assert!(refused(Query::try_from(query)).contains("Value '-1' at 'select'"));
    let attribute = v1::KeyAttribute { name: "p".to_owned(), r#type: 0 };
    assert!(refused(KeyAttribute::try_from(attribute)).contains("enum value set: [B, N, S]"));
    let key = v1::GetItemRequest { key: Some(Bytes::from_static(b"\xff")), ..Default::default() };
    refused(GetItem::try_from(key));
    refused(WriteRequest::try_from(v1::WriteRequest::default()));
}

#[test]
fn an_invalid_answer_is_an_internal_error_and_uncertain() {
    for broken in [
        TryInto::<QueryAnswer>::try_into(v1::QueryResponse {
            last_evaluated_key: Some(Bytes::from_static(b"\xff")),
            ..Default::default()
        })
        .map(drop),
        TryInto::<CreateTableAnswer>::try_into(v1::CreateTableResponse::default()).map(drop),
        TryInto::<DeleteTableAnswer>::try_into(v1::DeleteTableResponse {
            table: Some(v1::TableDescription { status: 1, ..Default::default() }),
        })
        .map(drop),
        decode_answer(Operation::PutItem, Bytes::from_static(b"\xff")).map(drop),
    ] {
        let error = broken.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InternalServerError);
        assert_eq!(error.applied(), Applied::Unknown);
    }
}

#[test]
fn reflection_sees_items_as_messages() {
    let set = prost_types::FileDescriptorSet::decode(crate::FILE_DESCRIPTOR_SET).unwrap();
    let put = set
        .file
        .iter()
        .flat_map(|file| &file.message_type)
        .find(|message| message.name() == "PutItemRequest")
        .unwrap();
    let item = put.field.iter().find(|field| field.name() == "item").unwrap();
    assert_eq!(item.type_name(), ".stator.v1.Item");
    let packages: Vec<_> = set.file.iter().map(|file| file.package()).collect();
    assert!(packages.contains(&"stator.peer.v1"));
}
