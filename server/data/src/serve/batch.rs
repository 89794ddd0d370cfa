//! BatchGetItem and BatchWriteItem. Each partition gets its share of the batch as one request. The
//! answer lists what was not done, and the client sends it again.
//!
//! A batch is prepared once. The shares for another node travel in one call (`routing::bundles`),
//! and the writes on a node share a turn of its host (`serve::one_turn`).

mod get;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use stator_consensus::GroupId;
use stator_model::{Error, ErrorKind};

use crate::catalog::table::Table;
use crate::routing::Located;

/// The part of a batch that falls into one partition.
struct Share<T> {
    /// The table's name, as the request has it.
    name: String,
    table: Arc<Table>,
    /// The index of the partition in the table.
    index: usize,
    /// The prepared keys or writes.
    part: T,
    /// Their positions in the request's list for the table.
    positions: Vec<usize>,
    /// The hashes of the part's partition keys.
    hashes: Vec<u64>,
}

impl<T> Share<T> {
    /// Divides a table's keys or writes, each with the hash of its partition key, by partition.
    fn divide<E>(
        name: &str,
        table: &Arc<Table>,
        elements: impl Iterator<Item = (u64, E)>,
        to_part: impl Fn(Vec<E>) -> T,
    ) -> Vec<Self> {
        type Lists<E> = (Vec<usize>, Vec<u64>, Vec<E>);
        let mut by_partition: BTreeMap<usize, Lists<E>> = BTreeMap::new();
        for (position, (hash, element)) in elements.enumerate() {
            let (positions, hashes, part) = by_partition.entry(table.index_of(hash)).or_default();
            positions.push(position);
            hashes.push(hash);
            part.push(element);
        }
        let shares = by_partition.into_iter().map(|(index, (positions, hashes, part))| Self {
            name: name.to_owned(),
            table: table.clone(),
            index,
            part: to_part(part),
            positions,
            hashes,
        });
        shares.collect()
    }

    /// Copies the share's elements, except the first `skipped`, from the list that was divided.
    fn pick<E: Clone>(&self, all: &[E], skipped: usize) -> Vec<E> {
        self.positions.iter().skip(skipped).map(|position| all[*position].clone()).collect()
    }

    fn group(&self) -> GroupId {
        self.table.partitions()[self.index].group
    }

    fn located<P>(&self, prepared: P) -> Located<P> {
        Located::at(self.table.clone(), self.index, prepared)
    }
}

/// Whether the same request may succeed a little later.
pub(crate) fn is_temporary(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Throttling
            | ErrorKind::TransactionConflict
            | ErrorKind::ProvisionedThroughputExceeded
            | ErrorKind::Unavailable
            | ErrorKind::DeadlineExceeded
    )
}

#[cfg(test)]
mod tests;
