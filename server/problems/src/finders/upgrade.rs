//! Explains why a cluster does not write the newest format.
//!
//! `server/control/src/upgrade` lists all parts of an upgrade, and says where a new one belongs.

use stator_proto::v1::DescribeClusterResponse;
use stator_server_base::formats::NEWEST;
use stator_server_base::wording::list_nodes;

use crate::{Finding, Kind};

pub(super) fn findings(cluster: &DescribeClusterResponse) -> impl Iterator<Item = Finding> {
    let pending = upgrade_advice(cluster).map(|text| Kind::UpgradePending.found(text));
    pending.into_iter().chain(stale_holds(cluster))
}

/// Says which nodes the upgrade of the cluster waits for, if any.
fn upgrade_advice(cluster: &DescribeClusterResponse) -> Option<String> {
    let upgrade = cluster.upgrade.as_ref()?;
    let (format, mut steps) = (upgrade.format_version, Vec::new());
    if !upgrade.outdated_node_ids.is_empty() {
        steps.push(format!("restart {} with this version", list_nodes(&upgrade.outdated_node_ids)));
    }
    for node in &upgrade.silent_node_ids {
        steps.push(format!("start node {node}, or run `stator node remove {node}`"));
    }
    let state = if upgrade.holding_node_ids.is_empty() {
        format!("the upgrade to format {format} is not finished")
    } else {
        steps.push("run `stator admin release-format` when you need no way back".to_owned());
        let (held, nodes) = (format.saturating_sub(1), list_nodes(&upgrade.holding_node_ids));
        format!("format {held} is held by {nodes}")
    };
    (!steps.is_empty())
        .then(|| format!("{state}, so the new features are off: {}", steps.join("; ")))
}

/// Names the nodes whose hold is below the cluster's format.
fn stale_holds(cluster: &DescribeClusterResponse) -> Option<Finding> {
    let format = cluster.format_version;
    let nodes = cluster.nodes.iter().filter(|it| it.hold_format.is_some_and(|hold| hold < format));
    let ids: Vec<_> = nodes.map(|node| node.node_id).collect();
    let step = if format < NEWEST {
        format!("set the hold to {format}")
    } else {
        "remove the setting".to_owned()
    };
    (!ids.is_empty()).then(|| {
        Kind::HoldOutdated.found(format!(
            "--hold-format of {} is below the cluster's format {format}, which cannot go back: {step}",
            list_nodes(&ids)
        ))
    })
}

#[cfg(test)]
mod tests {
    use stator_proto::v1::PendingUpgrade;

    use super::*;

    #[test]
    fn a_low_hold_is_not_called_needless_while_it_holds_a_format() {
        let mut cluster = crate::testing::healthy();
        cluster.nodes[0].hold_format = Some(7);
        for (format, step) in [(8, "set the hold to 8"), (NEWEST, "remove the setting")] {
            cluster.format_version = format;
            let text = stale_holds(&cluster).expect("a note").to_string();
            assert!(text.ends_with(step), "{text}");
        }
    }

    #[test]
    fn an_upgrade_is_reported_only_while_it_waits_for_a_node() {
        let advice = |outdated_node_ids, silent_node_ids, holding_node_ids| {
            let format_version = 9;
            let upgrade = Some(PendingUpgrade {
                format_version,
                outdated_node_ids,
                silent_node_ids,
                holding_node_ids,
            });
            upgrade_advice(&DescribeClusterResponse { upgrade, ..Default::default() })
        };
        assert_eq!(advice(vec![], vec![], vec![]), None);
        let text = advice(vec![1, 2], vec![3], vec![]).expect("it waits");
        assert!(text.contains("restart nodes 1, 2") && text.contains("node remove 3"), "{text}");
        let text = advice(vec![1], vec![], vec![2]).expect("it waits");
        assert!(
            text.starts_with("format 8 is held by node 2, so the new features are off: restart")
        );
    }
}
