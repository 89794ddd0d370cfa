//! The database as clients see it: the same tests on every engine and every transport.
//!
//! A test is an async function that takes a [`Deployment`](deployments::Deployment), which is a
//! database and a way to connect to it. It uses tables of its own, so that the tests of one
//! deployment run concurrently. All tests run in memory and on a cluster. On the other engines and
//! transports, a selection of them uses every operation once. Tests that stop nodes have clusters
//! of their own: `failover`.

mod batches;
mod capacity;
mod changes;
mod clocks;
mod deployments;
mod errors;
mod failover;
mod global_indexes;
mod indexes;
mod items;
mod keys;
mod limits;
mod queries;
mod races;
mod scans;
mod search;
mod tables;
mod transactions;
mod updates;

use deployments::Deployment;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use stator_proto::peer::v1::Operation;

/// Runs every test in memory and on a cluster.
macro_rules! api_tests {
    ($($module:ident: $($test_name:ident)*;)*) => {
        api_tests! { @deployment memory Memory $($module: $($test_name)*;)* }
        api_tests! { @deployment cluster Cluster $($module: $($test_name)*;)* }
    };
    (@deployment $deployment:ident $kind:ident $($module:ident: $($test_name:ident)*;)*) => {
        mod $deployment {
            $(mod $module {
                use crate::api::{Deployment, deployments, $module};
                $(
                    #[test]
                    fn $test_name() {
                        deployments::run(async { $module::$test_name(Deployment::$kind).await });
                    }
                )*
            })*
        }
    };
}

api_tests! {
    tables:
        a_table_is_created_described_and_deleted
        tables_are_listed_in_pages
        a_protected_table_is_not_deleted
        a_table_that_is_created_again_is_empty
        invalid_tables_are_refused
        only_one_concurrent_create_table_succeeds
        a_table_is_deleted_and_created_again_under_load;
    items:
        every_type_is_stored_exactly
        numbers_are_exact
        empty_values_are_kept
        puts_return_the_requested_values
        deletes_return_the_requested_values
        writes_apply_only_if_their_condition_holds
        a_failed_condition_returns_the_item
        projections_return_only_the_selected_paths
        strong_reads_are_current_and_eventual_reads_converge;
    updates:
        nested_attributes_change
        updates_return_the_requested_values
        sets_and_counters_add_and_delete
        invalid_updates_are_refused;
    keys:
        keys_of_every_type_find_their_items
        equal_numbers_are_one_key
        invalid_keys_are_refused;
    limits:
        the_item_size_limit_is_enforced
        the_key_size_limits_are_enforced
        the_nesting_limit_is_enforced;
    queries:
        sort_keys_are_in_order_both_ways
        key_conditions_of_every_kind
        filters_projections_and_counts
        pagination_by_limit_returns_all_items
        pagination_by_size_returns_all_items
        invalid_queries_are_refused;
    global_indexes:
        a_global_index_finds_items_by_other_keys
        an_index_is_added_and_removed_while_the_table_is_used
        the_keys_of_an_index_may_have_several_attributes
        a_strong_read_of_an_index_shows_each_write
        invalid_global_indexes_are_refused;
    indexes:
        an_index_orders_items_by_another_key
        an_index_is_scanned_across_partitions
        an_index_returns_its_attributes
        writes_return_the_size_of_item_collections
        invalid_indexes_are_refused
        invalid_updates_of_index_keys_are_refused
        nested_paths_into_key_attributes_are_refused;
    scans:
        a_scan_sees_every_item_once
        segments_cover_every_item_once
        scans_filter_and_count
        scan_pages_respect_the_size_limit
        invalid_scans_are_refused;
    search:
        searches_equal_an_exact_scan
        extreme_vectors_have_finite_scores
        invalid_reads_of_a_vector_index_are_refused;
    batches:
        batches_write_and_read_across_tables
        the_batch_size_limits_are_enforced
        invalid_batches_are_refused
        large_batch_gets_return_unprocessed_keys
        batches_use_a_table_that_was_created_again;
    transactions:
        all_kinds_of_actions_apply_across_tables
        a_cancellation_has_a_reason_for_each_action
        a_token_applies_a_transaction_once
        reads_see_whole_transfers;
    capacity:
        writes_report_their_capacity
        reads_report_their_capacity
        scans_and_batches_report_their_capacity;
    races:
        one_of_many_conditional_puts_wins
        counters_count_every_addition
        optimistic_updates_lose_nothing;
    changes:
        a_stream_has_all_changes_of_items
        streams_are_listed_described_and_read
        a_watcher_has_an_exact_copy_of_the_table
        expired_items_are_deleted
        expired_items_can_be_hidden_at_once;
    errors:
        a_timeout_reports_whether_the_request_was_applied
        requests_to_unknown_tables_are_refused;
}

/// Runs tests that together use every operation, a few at a time.
async fn use_every_operation(deployment: Deployment) {
    let api_tests: Vec<BoxFuture<'_, ()>> = vec![
        Box::pin(tables::a_table_is_created_described_and_deleted(deployment)),
        Box::pin(tables::tables_are_listed_in_pages(deployment)),
        Box::pin(items::every_type_is_stored_exactly(deployment)),
        Box::pin(items::writes_apply_only_if_their_condition_holds(deployment)),
        Box::pin(items::deletes_return_the_requested_values(deployment)),
        Box::pin(items::strong_reads_are_current_and_eventual_reads_converge(deployment)),
        Box::pin(updates::nested_attributes_change(deployment)),
        Box::pin(limits::the_item_size_limit_is_enforced(deployment)),
        Box::pin(queries::pagination_by_size_returns_all_items(deployment)),
        Box::pin(scans::a_scan_sees_every_item_once(deployment)),
        Box::pin(batches::batches_write_and_read_across_tables(deployment)),
        Box::pin(transactions::all_kinds_of_actions_apply_across_tables(deployment)),
        Box::pin(transactions::a_cancellation_has_a_reason_for_each_action(deployment)),
        Box::pin(capacity::scans_and_batches_report_their_capacity(deployment)),
        Box::pin(capacity::writes_report_their_capacity(deployment)),
        Box::pin(indexes::an_index_orders_items_by_another_key(deployment)),
        Box::pin(global_indexes::a_global_index_finds_items_by_other_keys(deployment)),
        Box::pin(search::extreme_vectors_have_finite_scores(deployment)),
        Box::pin(changes::streams_are_listed_described_and_read(deployment)),
        Box::pin(changes::a_watcher_has_an_exact_copy_of_the_table(deployment)),
        Box::pin(changes::expired_items_are_deleted(deployment)),
    ];
    futures::stream::iter(api_tests).buffer_unordered(3).collect::<()>().await;
}

#[test]
fn every_operation_on_disk() {
    deployments::run(use_every_operation(Deployment::Disk));
}

#[test]
fn every_operation_on_sled() {
    deployments::run(use_every_operation(Deployment::Sled));
}

#[test]
fn every_operation_through_any_node() {
    deployments::run(use_every_operation(Deployment::AnyNode));
}

#[test]
fn every_operation_over_grpc() {
    deployments::run(use_every_operation(Deployment::SingleNode));
    // The other deployments run the same tests.
    let sent = deployments::sent_operations();
    // Only nodes send these.
    let internal = [Operation::MergeItems, Operation::Transaction];
    let is_missing = |kind: &Operation| !internal.contains(kind) && !sent.contains(kind);
    let all = (1..).map_while(|number| Operation::try_from(number).ok());
    let missing: Vec<_> = all.filter(is_missing).collect();
    assert!(missing.is_empty(), "no test in `use_every_operation` sends {missing:?}");
}
