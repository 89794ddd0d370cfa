//! Round trips of requests.

use super::*;

/// Requests in which all fields have different values, and requests with default values.
pub(super) fn requests() -> Vec<Request> {
    let table_name = "songs".to_owned();
    let values = map(&[(":v", 5)]);
    vec![
        CreateTable {
            table_name: table_name.clone(),
            key_schema: schema(),
            partitions: Some(7),
            deletion_protection: true,
            stream: Some(StreamView::OldImage),
            global_indexes: vec![index()],
        }
        .into(),
        CreateTable {
            table_name: table_name.clone(),
            key_schema: KeySchema { sort: None, ..schema() },
            partitions: None,
            deletion_protection: false,
            stream: None,
            global_indexes: Vec::new(),
        }
        .into(),
        DescribeTable { table_name: table_name.clone() }.into(),
        ListTables { exclusive_start_table_name: text("a"), limit: Some(0) }.into(),
        ListTables::default().into(),
        UpdateTable {
            table_name: table_name.clone(),
            deletion_protection: Some(false),
            stream: None,
            ..UpdateTable::default()
        }
        .into(),
        UpdateTable {
            global_index_update: Some(GlobalIndexUpdate::Create(index())),
            ..UpdateTable::default()
        }
        .into(),
        UpdateTable {
            global_index_update: Some(GlobalIndexUpdate::Delete("by-year".to_owned())),
            ..UpdateTable::default()
        }
        .into(),
        UpdateTable {
            global_index_update: Some(GlobalIndexUpdate::Rebuild("by-year".to_owned())),
            ..UpdateTable::default()
        }
        .into(),
        UpdateTable { table_name: table_name.clone(), ..UpdateTable::default() }.into(),
        DeleteTable { table_name: table_name.clone() }.into(),
        PutItem {
            table_name: table_name.clone(),
            item: EncodedItem::encode(&map(&[("p", 1), ("x", 2)])),
            condition_expression: text("c"),
            expression_attribute_names: names(),
            expression_attribute_values: values.clone(),
            return_values: ReturnValues::AllOld,
            return_old_on_condition_failure: true,
            return_item_collection_metrics: true,
        }
        .into(),
        PutItem::default().into(),
        UpdateItem {
            table_name: table_name.clone(),
            key: map(&[("p", 1)]),
            update_expression: text("u"),
            condition_expression: text("c"),
            expression_attribute_names: names(),
            expression_attribute_values: values.clone(),
            return_values: ReturnValues::UpdatedNew,
            return_old_on_condition_failure: true,
            return_item_collection_metrics: true,
        }
        .into(),
        UpdateItem::default().into(),
        DeleteItem {
            table_name: table_name.clone(),
            key: map(&[("p", 1)]),
            condition_expression: text("c"),
            expression_attribute_names: names(),
            expression_attribute_values: values.clone(),
            return_values: ReturnValues::AllOld,
            return_old_on_condition_failure: true,
            return_item_collection_metrics: true,
        }
        .into(),
        GetItem {
            table_name: table_name.clone(),
            key: map(&[("p", 1)]),
            projection_expression: text("#a"),
            expression_attribute_names: names(),
            consistent_read: true,
        }
        .into(),
        GetItem::default().into(),
        Query {
            table_name: table_name.clone(),
            index_name: text("index"),
            key_condition_expression: "p = :v".to_owned(),
            filter_expression: text("f"),
            projection_expression: text("#a"),
            expression_attribute_names: names(),
            expression_attribute_values: values.clone(),
            select: Some(Select::SpecificAttributes),
            limit: Some(0),
            exclusive_start_key: Some(map(&[("p", 1)])),
            scan_index_forward: false,
            consistent_read: Some(true),
        }
        .into(),
        // The server must refuse an empty start key, so it must not become `None`.
        Query { exclusive_start_key: Some(Item::new()), ..Query::default() }.into(),
        Query::default().into(),
        Scan {
            table_name,
            index_name: text("index"),
            filter_expression: text("f"),
            projection_expression: text("#a"),
            expression_attribute_names: names(),
            expression_attribute_values: values,
            select: Some(Select::Count),
            limit: Some(9),
            exclusive_start_key: Some(map(&[("p", 1)])),
            segment: Some(Segment { segment: Some(0), total_segments: None }),
            consistent_read: Some(true),
        }
        .into(),
        Scan::default().into(),
        BatchGetItem { request_items: keys() }.into(),
        BatchWriteItem { request_items: writes(), ..BatchWriteItem::default() }.into(),
        UpdateTable { stream: Some(StreamSwitch::Off), ..UpdateTable::default() }.into(),
        UpdateTable {
            stream: Some(StreamSwitch::On(StreamView::KeysOnly)),
            ..UpdateTable::default()
        }
        .into(),
        ListStreams {
            table_name: text("a"),
            limit: Some(2),
            exclusive_start_stream_arn: text("arn"),
        }
        .into(),
        DescribeStream {
            stream_arn: "arn".to_owned(),
            limit: Some(2),
            exclusive_start_shard_id: text("shard"),
        }
        .into(),
        GetShardIterator {
            stream_arn: "arn".to_owned(),
            shard_id: "shard".to_owned(),
            shard_iterator_type: ShardIteratorType::AfterSequenceNumber,
            sequence_number: text("1"),
        }
        .into(),
        GetRecords { shard_iterator: "here".to_owned(), limit: Some(3) }.into(),
        Watch { table_name: "a".to_owned(), from: WatchFrom::Oldest, place: text("b") }.into(),
        UpdateTimeToLive {
            table_name: "a".to_owned(),
            attribute_name: "b".to_owned(),
            enabled: true,
            hide_expired: true,
        }
        .into(),
        DescribeTimeToLive { table_name: "a".to_owned() }.into(),
        merge_items().into(),
        search().into(),
        UpdateTable {
            replica_update: Some(ReplicaUpdate::Create("eu".to_owned())),
            ..UpdateTable::default()
        }
        .into(),
        UpdateTable {
            replica_update: Some(ReplicaUpdate::Delete("eu".to_owned())),
            ..UpdateTable::default()
        }
        .into(),
    ]
}

fn search() -> stator_model::api::SearchVectors {
    let mut search = stator_model::api::SearchVectors::new("songs", "similar", [0.5_f32, -2.0], 7);
    search.search_condition_expression = text("#a = :v");
    search.projection_expression = text("#a");
    search.expression_attribute_names = names();
    search.expression_attribute_values = map(&[(":v", 5)]);
    search
}

fn merge_items() -> MergeItems {
    let version = |is_deleted| ItemVersion {
        item: EncodedItem::encode(&map(&[("p", 1)])),
        is_deleted,
        time: 1 << 40,
        region_name: "us".to_owned(),
    };
    MergeItems {
        wall_ms: 7,
        table_name: "a".to_owned(),
        partition: 4,
        region_name: "eu".to_owned(),
        source_partition: 5,
        source: source_state(),
        versions: [true, false].map(version).into(),
    }
}

#[test]
fn requests_survive_a_round_trip() {
    for request in requests() {
        let (operation, bytes) = encode_request(request.clone()).unwrap();
        assert_eq!(decode_request(operation, bytes).unwrap(), request);
    }
}
