//! Creates, backfills and deletes global indexes.
//!
//! The entries of an index are a table of their own, see [`stator_catalog::indexes`]. Its
//! partitions receive the items from the leaders of the table's partitions, in the same way as
//! other regions: [`stator_replicas::feeds`]. So an index is slightly behind its table, and reads
//! of it are eventually consistent by default.
//!
//! ```text
//! 1. The table's record names the index as `CREATING`, and the table's partitions start to log the old keys of items.
//! 2. A table for the entries is created.
//! 3. Each of its partitions has received all items, and the index becomes `ACTIVE`.
//! 4. To delete the index, it becomes `DELETING`. Then the table of its entries is deleted, and then the index.
//! ```
//! The node that leads the catalog does these steps, and each can be repeated. It also deletes
//! entries whose table is deleted, and counts the items that an index skips (`skipped`).

mod plan;
mod run;
mod skipped;
mod splits;

pub use self::run::IndexJob;
pub use self::skipped::SkippedItemsJob;
pub use self::splits::IndexSplitJob;
