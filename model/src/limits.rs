//! All limits of the data model. They are DynamoDB's unless the comment says otherwise. 1 KB is
//! 1,024 bytes.

use crate::error::{Error, Result};

/// The maximum size of an item, including attribute names: 400 KB.
pub const ITEM_BYTES_MAX: usize = 400 * 1024;
/// The maximum length of a partition key's value, in bytes.
pub const PARTITION_KEY_BYTES_MAX: usize = 2048;
/// The maximum length of a sort key's value, in bytes.
pub const SORT_KEY_BYTES_MAX: usize = 1024;
// gRPC decoders accept at most 100 nested messages, which is exactly 31 maps inside a batch.
/// The maximum number of nesting levels. A top-level attribute's value has level 1. As in DynamoDB,
/// a scalar can be inside 31 maps, but not inside 32. Even an empty list or map is refused at the
/// last level.
pub const NESTING_LEVELS_MAX: usize = 32;
/// The level of a top-level attribute's value.
pub const TOP_LEVEL: usize = 1;
/// The maximum length of an attribute's name, in bytes.
pub const ATTRIBUTE_NAME_BYTES_MAX: usize = 65_535;
/// The maximum length of a key attribute's name, in bytes.
pub const KEY_ATTRIBUTE_NAME_BYTES_MAX: usize = 255;
/// The minimum length of a table's name, in bytes.
pub const TABLE_NAME_BYTES_MIN: usize = 3;
/// The maximum length of a table's name, in bytes.
pub const TABLE_NAME_BYTES_MAX: usize = 255;
/// The maximum length of an expression, in bytes: 4 KB.
pub const EXPRESSION_BYTES_MAX: usize = 4096;
/// The maximum length of a placeholder (`#name`, `:value`), in bytes.
pub const PLACEHOLDER_BYTES_MAX: usize = 255;
/// The maximum total size of the names and values for a request's expressions, in bytes: 2 MB.
pub const SUBSTITUTIONS_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The maximum number of operators and functions in an expression.
pub const EXPRESSION_OPERATORS_MAX: usize = 300;
/// The maximum number of operands of `IN`.
pub const IN_OPERANDS_MAX: usize = 100;
/// The maximum length of a PartiQL statement, in characters.
pub const STATEMENT_CHARS_MAX: usize = 8192;
/// The maximum size of the items that a page of Query or Scan reads, before the filter, in bytes: 1
/// MB.
pub const PAGE_BYTES_MAX: usize = 1024 * 1024;
/// The maximum number of segments of a parallel scan.
pub const SCAN_SEGMENTS_MAX: u32 = 1_000_000;
/// The maximum number of results of SearchVectors.
pub const SEARCH_RESULTS_MAX: u32 = 100;
/// The maximum number of comparisons and functions in the condition of SearchVectors.
pub const SEARCH_CONDITIONS_MAX: usize = 50;
/// The maximum size of the items that SearchVectors returns, in bytes.
pub const SEARCH_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The maximum number of keys in a BatchGetItem.
pub const BATCH_GET_KEYS_MAX: usize = 100;
/// The maximum number of writes in a BatchWriteItem.
pub const BATCH_WRITE_REQUESTS_MAX: usize = 25;
/// The maximum size of a batch request or batch answer, in bytes: 16 MB.
pub const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The maximum size of the items that a BatchGetItem reads from one partition, before the
/// projection, in bytes: 1 MB.
pub const BATCH_GET_PARTITION_BYTES_MAX: usize = 1024 * 1024;
/// The maximum number of actions, reads or statements in a transaction.
pub const TRANSACTION_ACTIONS_MAX: usize = 100;
/// The maximum size of the items, keys and expressions that a transaction sends, and of the items
/// that it returns, in bytes: 4 MB.
pub const TRANSACTION_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long the token of a transaction makes a retry safe, in milliseconds: 10 minutes.
pub const TRANSACTION_TOKEN_MS: u64 = 10 * 60 * 1000;
/// The maximum length of the id of a call, in bytes. A longer id is ignored.
pub const CALL_ID_BYTES_MAX: usize = 128;
/// The maximum size of the returned attributes that are kept for a retry, in bytes.
pub const KEPT_ANSWER_BYTES_MAX: usize = 1024;
/// The maximum number of recent writes whose calls a partition remembers.
pub const REMEMBERED_WRITES_MAX: usize = 50_000_000;
/// The maximum number of table names in a page of ListTables.
pub const LIST_TABLES_MAX: usize = 100;
/// The maximum length of an encoded item, in bytes. If a stream records both the old and the new
/// item, it applies to their sum. This limit is Stator's own, and only affects items with an
/// unusually long encoding, such as a list of numbers like 1E125.
pub const LOGGED_WRITE_BYTES_MAX: usize = 4 * ITEM_BYTES_MAX;
/// The maximum number of records in a page of GetRecords.
pub const GET_RECORDS_MAX: usize = 1000;
/// The maximum size of the keys and images in a page of GetRecords, in bytes: 1 MB.
pub const GET_RECORDS_BYTES_MAX: usize = 1024 * 1024;
/// How long a shard iterator is valid, in milliseconds: 15 minutes.
pub const SHARD_ITERATOR_MS: u64 = 15 * 60 * 1000;
/// How long streams keep changes, in milliseconds: 24 hours.
pub const STREAM_RETENTION_MS: u64 = 24 * 60 * 60 * 1000;
/// The maximum number of local secondary indexes of a table.
pub const LOCAL_INDEXES_MAX: usize = 5;
/// The maximum number of global secondary indexes of a table.
pub const GLOBAL_INDEXES_MAX: usize = 20;
/// The maximum number of vector indexes of a table.
pub const VECTOR_INDEXES_MAX: usize = 5;
/// The maximum number of dimensions of a vector index.
pub const VECTOR_DIMENSIONS_MAX: u32 = 4096;
/// The maximum number of `INLINE_FILTER` attributes of a vector index.
pub const VECTOR_FILTERS_MAX: usize = 18;
/// The maximum length of an `INLINE_FILTER` attribute's value, in bytes.
pub const VECTOR_FILTER_BYTES_MAX: usize = 10_240;
/// The maximum total size of the items with one partition key in a table with local indexes, in
/// bytes: 10 GB.
pub const ITEM_COLLECTION_BYTES_MAX: u64 = 10 << 30;
/// The maximum number of attributes in a global index's partition key. The same limit applies
/// separately to its sort key.
pub const INDEX_KEY_ATTRIBUTES_MAX: usize = 4;
/// The maximum number of regions that a table can be in.
pub const REGIONS_MAX: usize = 5;
/// The maximum length of a region's name, in bytes.
pub const REGION_NAME_BYTES_MAX: usize = 31;
/// The maximum length of the replication position that a receiver stores for a sender, in bytes. It
/// is large enough to contain any item key.
pub const PLACE_BYTES_MAX: usize = 8 << 10;
/// The maximum number of items accepted in one replication request. Senders use smaller batches.
pub const MERGED_ITEMS_MAX: usize = 4096;
/// The maximum number of attributes that an index includes besides the keys.
pub const INCLUDED_ATTRIBUTES_MAX: usize = 20;
/// The maximum number of attributes that all indexes of a table include together, besides the keys.
pub const INCLUDED_ATTRIBUTES_IN_ALL_MAX: usize = 100;
/// The maximum number of tables in a cluster. DynamoDB has the same default for an account and
/// region.
pub const TABLES_MAX: usize = 2500;
// Each partition uses memory on three nodes, and one item of the catalog describes all of them.
/// The maximum number of partitions of a table.
pub const TABLE_PARTITIONS_MAX: u32 = 1024;
/// The default number of partitions of a new table in a cluster, as in DynamoDB.
pub const TABLE_PARTITIONS_DEFAULT: u32 = 4;

/// Returns the nesting level inside a list or map at this level. Every recursion over values calls
/// this before it descends.
///
/// # Errors
/// `ValidationException` if `level` has already reached `NESTING_LEVELS_MAX`.
pub fn deeper(level: usize) -> Result<usize> {
    if level >= NESTING_LEVELS_MAX {
        return Err(Error::validation(
            "Nesting Levels have exceeded supported limits: Attributes in the item have nested levels beyond supported \
             limit",
        )
        .with_cause(crate::error::Cause::TooDeep));
    }
    Ok(level + 1)
}

/// The maximum period of point-in-time recovery, in days.
pub const RECOVERY_DAYS_MAX: u32 = 35;
/// The maximum number of backups of a cluster.
pub const BACKUPS_MAX: usize = 5000;
/// The maximum number of backups of one table that are being created at the same time.
pub const BACKUPS_IN_PROGRESS_MAX: usize = 50;
/// The maximum number of restores that run at the same time.
pub const RESTORES_MAX: usize = 50;
