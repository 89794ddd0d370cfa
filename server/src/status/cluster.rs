//! Describes the cluster and the routes to a table's partitions, for clients and operators.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stator_consensus::NodeId;
use stator_model::{Error, Result};
use stator_proto::peer::v1 as wire;
use stator_proto::v1;

use super::copies::count_copies;
use super::partitions::partitions;
use crate::catalog::records::{CATALOG_GROUP, NodeRecord};
use crate::context::CallContext;
use crate::membership::Membership;
use crate::serve::Service;
use crate::status::StatusReader;

/// How long to wait for the catalog before the cluster is described without it.
const CATALOG_TIMEOUT: Duration = Duration::from_millis(1500);

/// Describes which nodes serve a table, for clients that call the leaders directly.
pub(crate) async fn describe_routes(
    service: &Service,
    membership: &Membership,
    name: &str,
    cx: &CallContext,
) -> Result<v1::DescribeRoutesResponse> {
    let table = service.table(name, cx).await?;
    let mut nodes = BTreeMap::new();
    let mut partitions = Vec::new();
    for partition in table.partitions() {
        let leader = service.router.leader_of(partition.group);
        for member in &partition.members {
            if let Some(endpoint) = membership.endpoint_of(member.node) {
                nodes.insert(member.node, endpoint);
            }
        }
        partitions.push(v1::PartitionRoute {
            group: partition.group.0,
            first_hash: partition.first_hash,
            last_hash: partition.last_hash,
            leader_node_id: leader.map(|leader| leader.0),
            replica_node_ids: partition.members.iter().map(|member| member.node.0).collect(),
        });
    }
    let nodes = nodes.into_iter().map(|(node, endpoint)| v1::NodeEndpoint {
        node_id: node.0,
        endpoint,
        zone: String::new(),
    });
    Ok(v1::DescribeRoutesResponse {
        table_id: table.record.id,
        key_schema: Some(table.schema().clone().into()),
        hash_name: stator_model::key::HASH_NAME.to_owned(),
        generation: table
            .partitions()
            .iter()
            .map(|partition| partition.generation)
            .max()
            .unwrap_or(0),
        nodes: nodes.collect(),
        partitions,
    })
}

/// Describes the state of the cluster. While the catalog has no leader, the description contains only the nodes that this node knows, and no tables.
pub(crate) async fn describe_cluster(
    service: &Service,
    membership: &Membership,
    status: &StatusReader,
    cx: &CallContext,
) -> v1::DescribeClusterResponse {
    let cx = &cx.for_at_most(CATALOG_TIMEOUT, service.clock.monotonic_ns());
    let known = async {
        Ok::<_, Error>((service.records(cx).nodes().await?, service.records(cx).tables().await?))
    };
    let known = known.await;
    let tables_known = known.is_ok();
    let (records, tables) =
        known.unwrap_or_else(|_| (known_nodes(service, membership), Vec::new()));
    // Read the clock before calling the nodes, so that waiting for a slow node does not make the others seem silent.
    let now_ns = service.clock.monotonic_ns();
    let statuses = status.statuses_on(records.iter().map(|record| record.id), &[]).await;
    let clocks = service.time.compare();
    let wrong: BTreeMap<NodeId, i64> = clocks.wrong().collect();
    let nodes = records.iter().map(|record| {
        let own = statuses.get(&record.id);
        let (liveness, silent_ms) = service.router.liveness.of(record.id, now_ns);
        let count = |wanted: &dyn Fn(&wire::GroupStatus) -> bool| {
            own.map_or(0, |own| own.iter().filter(|status| wanted(status)).count())
        };
        v1::NodeDescription {
            node_id: record.id.0,
            endpoint: format!("http://{}", record.address),
            zone: record.zone.clone(),
            version: record.version.clone(),
            liveness: liveness.into(),
            silent_ms,
            partitions_led: u32::try_from(count(&|status| {
                status.role() == wire::ReplicaRole::Leader
            }))
            .unwrap_or(u32::MAX),
            replicas: u32::try_from(count(&|_| true)).unwrap_or(u32::MAX),
            slow_disk: count(&|status| status.slow_disk) > 0,
            log_sync_us: own.into_iter().flatten().map(|own| own.log_sync_us).max().unwrap_or(0),
            clock_ahead_ms: wrong.get(&record.id).copied().unwrap_or(0),
        }
    });
    let catalog_leader = service.router.leader_of(CATALOG_GROUP);
    let cluster_id = service.router.peers.as_ref().and_then(|peers| peers.cluster_id());
    let catalog = service.catalog_table();
    let copies =
        count_copies(&catalog.record, tables_known.then_some(&tables), records.len(), &statuses);
    let all = std::iter::once(&catalog.record).chain(&tables);
    let (partitions, partition_count) = partitions(all, &statuses);
    v1::DescribeClusterResponse {
        cluster_id: cluster_id.unwrap_or_default(),
        answering_node_id: service.own.0,
        catalog_leader_node_id: catalog_leader.map(|leader| leader.0),
        format_version: service.catalog.required_format(),
        nodes: nodes.collect(),
        partitions,
        partition_count: u32::try_from(partition_count).unwrap_or(u32::MAX),
        clocks_disagree: !clocks.is_agreed,
        copies: Some(copies),
    }
}

/// The nodes that are known without the catalog.
fn known_nodes(service: &Service, membership: &Membership) -> Vec<NodeRecord> {
    let others = service.router.peers.as_ref().map(|peers| peers.nodes()).unwrap_or_default();
    let mut nodes: BTreeSet<NodeId> = others.into_iter().collect();
    nodes.insert(service.own);
    let record = |id: NodeId| {
        let address = membership.address_of(id)?;
        let (zone, version) = (String::new(), String::new());
        Some(NodeRecord { id, address, zone, version, incarnation: 0, state: Default::default() })
    };
    nodes.into_iter().filter_map(record).collect()
}
