//! Counts the healthy replicas ("copies") of each table, and finds out why copies are missing.

use std::cmp::Reverse;

use stator_catalog::indexes::{entries_of, kind_of};
use stator_catalog::nodes::NodeState;
use stator_catalog::records::TableRecord;
use stator_consensus::{Configuration, Member};
use stator_model::schema::TableStatus;
use stator_proto::peer::v1 as wire;
use stator_proto::v1;
use stator_storage::configuration::Role;

use super::partitions::{PartitionState, differs_without_majority};
use super::state::ClusterState;

#[cfg(test)]
mod tests;

/// A replica that lags by this many entries does not count as a copy: the partition could not
/// commit with it at once.
const LAG_MAX: u64 = 1000;

/// Counts the copies of the catalog and of all tables.
pub fn count_copies(cluster: &ClusterState) -> v1::ClusterCopies {
    let catalog = Some(count_table(cluster, &cluster.catalog, std::iter::empty()));
    let Ok(records) = &cluster.records else {
        return v1::ClusterCopies { catalog, ..v1::ClusterCopies::default() };
    };
    let tables = records.tables.values().filter(|record| kind_of(&record.name) == "table");
    let tables = tables.map(|table| {
        let prefix = entries_of(&table.name, "");
        let indexes = records.tables.range(prefix.clone()..).map(|(_, index)| index);
        let indexes = indexes.take_while(|index| index.name.starts_with(&prefix));
        count_table(cluster, table, indexes.filter(|index| !is_in_transition(index.status)))
    });
    v1::ClusterCopies {
        catalog,
        tables: tables.collect(),
        tables_known: true,
        copies_setting: records.copies.into(),
    }
}

const fn is_in_transition(status: TableStatus) -> bool {
    matches!(status, TableStatus::Creating | TableStatus::Deleting)
}

struct PartitionCopies {
    copies: usize,
    wanted: usize,
    losses_survived: usize,
}

fn count_table<'a>(
    cluster: &'a ClusterState,
    table: &'a TableRecord,
    indexes: impl Iterator<Item = &'a TableRecord>,
) -> v1::TableCopies {
    let mut total = v1::TableCopies {
        table_name: table.name.clone(),
        table_id: table.id,
        in_transition: is_in_transition(table.describe().status),
        copies_setting: table.copies.map(u32::from),
        ..v1::TableCopies::default()
    };
    let partitions = std::iter::once(table).chain(indexes).flat_map(|it| cluster.groups_of(it));
    let counts = partitions.map(|partition| count_partition(&partition, &mut total));
    let worst = counts.min_by_key(|it| (it.copies >= it.wanted, it.losses_survived, it.copies));
    if let Some(PartitionCopies { copies, wanted, losses_survived }) = worst {
        [total.copies, total.copies_wanted, total.losses_survived] =
            [copies, wanted, losses_survived].map(|it| u32::try_from(it).unwrap_or(u32::MAX));
    }
    total
}

/// Counts the copies of a partition, and adds the causes of missing copies to `table`.
fn count_partition(partition: &PartitionState<'_>, table: &mut v1::TableCopies) -> PartitionCopies {
    let described = partition.describe();
    let mut healthy = Vec::new();
    for (member, replica) in partition.members.voters().zip(&described.replicas) {
        match cause_of_loss(partition, member, replica, table) {
            Some(nodes) => insert_sorted(nodes, member.node.0),
            None => healthy.push(member),
        }
    }
    if differs_without_majority(&described) {
        // At most one replica is right. A single replica is damaged itself.
        healthy.truncate(usize::from(described.replicas.len() > 1));
        table.replicas_differ = true;
    }
    // A joint configuration needs a majority of the old voters and one of the new voters.
    let [(_, old_spare), (copies, new_spare)] =
        [Role::is_old_voter, Role::is_new_voter].map(|is| {
            let voters = partition.members.with_role(is);
            let copies = voters.clone().filter(|voter| healthy.contains(voter)).count();
            (copies, copies.saturating_sub(voters.count() / 2 + 1))
        });
    let wanted = partition.copies_wanted();
    table.too_few_replicas |= partition.voter_count() < wanted;
    table.too_many_replicas |= partition.voter_count() > wanted;
    let wanted = partition.copies_expected();
    table.learners += u32::try_from(described.learners.len()).unwrap_or(0);
    if let Some(obstacle) = (copies < wanted).then(|| partition.obstacle(wanted)).flatten() {
        insert_sorted(&mut table.obstacles, obstacle.into());
    }
    let losses_survived = old_spare.min(new_spare).min(spare_known_to_survivors(partition));
    PartitionCopies { copies, wanted, losses_survived }
}

/// The most losses that the members allow, as the voters would know them without the best informed
/// ones. After a growth, they may still wait for the few old voters.
fn spare_known_to_survivors(partition: &PartitionState<'_>) -> usize {
    let statuses = partition.members.voters().filter_map(|voter| partition.status_of(voter));
    let mut known: Vec<_> =
        statuses.filter_map(|status| Configuration::decode(&status.configuration)).collect();
    known.sort_by_key(|configuration| Reverse(configuration.index));
    let spare = |it: &Configuration| it.with_role(Role::is_old_voter).count().saturating_sub(1) / 2;
    let too_many = known.iter().enumerate().position(|(losses, it)| losses > spare(it));
    too_many.map_or(usize::MAX, |losses| losses - 1)
}

/// If a voter is not a copy, returns the list in `table` for the cause.
fn cause_of_loss<'a>(
    partition: &PartitionState<'_>,
    member: Member,
    replica: &v1::ReplicaDescription,
    table: &'a mut v1::TableCopies,
) -> Option<&'a mut Vec<u64>> {
    let (cluster, status) = (partition.cluster, partition.status_of(member));
    let is_stuck = replica.is_catching_up
        || replica.behind >= Some(LAG_MAX)
        || status.is_some_and(|it| it.cannot_apply);
    Some(match status.map(wire::GroupStatus::role) {
        _ if cluster.state_of(member.node) == NodeState::Removed => &mut table.removed_node_ids,
        _ if !cluster.answers(member.node) => &mut table.silent_node_ids,
        // Missing and empty replicas count as lacking, not damaged, even if they are suspects:
        // their node creates or rebuilds them by itself.
        None | Some(wire::ReplicaRole::Lacking) => &mut table.lacking_node_ids,
        Some(wire::ReplicaRole::Stopped) => &mut table.damaged_node_ids,
        Some(_) if replica.suspect => &mut table.damaged_node_ids,
        Some(_) if is_stuck => &mut table.lacking_node_ids,
        Some(_) => return None,
    })
}

fn insert_sorted<T: Ord>(set: &mut Vec<T>, value: T) {
    if let Err(position) = set.binary_search(&value) {
        set.insert(position, value);
    }
}
