//! What `stator status` says about certificates, the switch to TLS, the audit log and limits.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use stator_proto::v1::{DescribeClusterResponse, Liveness, NodeDescription, NodeSecurity};

use crate::cli::copies::list_nodes;
use crate::cli::output::time;

/// The endpoint of a node, with `https://` if it requires TLS.
pub(super) fn url(node: &NodeDescription) -> String {
    match &node.security {
        Some(state) if state.requires_tls => node.endpoint.replacen("http://", "https://", 1),
        _ => node.endpoint.clone(),
    }
}

pub(super) fn to_json(state: &NodeSecurity) -> Value {
    json!({
        "requires_tls": state.requires_tls,
        "certificate_serial": state.certificate_serial,
        "first_expiring_file": state.first_expiring_file,
        "first_expiry": time(state.first_expiry_ms),
        "plain_connections": state.plain_connections,
        "insecure_requests": state.insecure_requests,
        "trusted_regions": state.trusted_regions,
        "problems": state.problems,
    })
}

pub(super) fn lines(cluster: &DescribeClusterResponse, now_ms: u64) -> Vec<String> {
    let mut lines = Vec::from_iter(switch(cluster));
    for NodeDescription { node_id: id, security, lost_audit_lines: lost, .. } in &cluster.nodes {
        if let Some(state) = security {
            if state.expires_soon(now_ms) {
                let (file, at) = (&state.first_expiring_file, time(state.first_expiry_ms));
                let verb = if state.first_expiry_ms <= now_ms { "expired" } else { "expires" };
                lines.push(format!("WARNING: {file} of node {id} {verb} at {at}: replace it"));
            }
            lines.extend(state.problems.iter().map(|it| format!("WARNING: node {id}: {it}")));
        }
        if *lost > 0 {
            lines.push(format!("WARNING: the audit log of node {id} lacks {lost} lines"));
        }
    }
    let secrets: BTreeSet<_> = states(cluster).map(|state| &state.secret_fingerprint).collect();
    if secrets.len() > 1 {
        let alarm = "ALARM: the nodes have different files cluster.secret, so a key works only on some of them";
        lines.push(alarm.to_owned());
    }
    if cluster.enforces_throughput {
        lines.push("tables are limited to their provisioned throughput".to_owned());
    }
    lines
}

fn states(cluster: &DescribeClusterResponse) -> impl Iterator<Item = &NodeSecurity> {
    cluster.nodes.iter().filter_map(|node| node.security.as_ref())
}

/// The progress of the switch to TLS, if it has begun and is not complete.
fn switch(cluster: &DescribeClusterResponse) -> Option<String> {
    states(cluster).find(|state| !state.requires_tls)?;
    let lacking =
        cluster.nodes.iter().filter(|it| it.security.is_none() && it.liveness() == Liveness::Alive);
    let lacking: Vec<_> = lacking.map(|node| node.node_id).collect();
    let insecure = states(cluster).map(|it| it.insecure_requests).fold(0, u64::saturating_add);
    let plain = states(cluster).map(|it| it.plain_connections).fold(0, u64::saturating_add);
    let next = match lacking.is_empty() {
        true => "Once all clients use TLS and a key, run `stator cert require-tls`".to_owned(),
        false => format!("Restart {} with --certs-dir and --insecure", list_nodes(&lacking)),
    };
    Some(format!(
        "WARNING: TLS is not required yet: {plain} connections without TLS, including those between \
         nodes, and {insecure} requests without TLS or a key since the nodes started. {next}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_trouble_has_its_line() {
        const DAY: u64 = 86_400_000;
        let node = |node_id, first_expiry_ms, fingerprint: &str| NodeDescription {
            node_id,
            security: Some(NodeSecurity {
                requires_tls: true,
                first_expiring_file: "node.crt".to_owned(),
                first_expiry_ms,
                secret_fingerprint: fingerprint.to_owned(),
                ..NodeSecurity::default()
            }),
            ..NodeDescription::default()
        };
        let lines = |nodes| lines(&DescribeClusterResponse { nodes, ..Default::default() }, 0);
        assert_eq!(lines(vec![node(1, 14 * DAY, "a"), node(2, 15 * DAY, "a")]), [""; 0]);
        let lossy = NodeDescription { lost_audit_lines: 7, ..node(2, 15 * DAY, "b") };
        assert_eq!(
            lines(vec![node(1, 13 * DAY, "a"), lossy]),
            [
                "WARNING: node.crt of node 1 expires at 1970-01-14T00:00:00Z: replace it",
                "WARNING: the audit log of node 2 lacks 7 lines",
                "ALARM: the nodes have different files cluster.secret, so a key works only on some of them",
            ]
        );
    }
}
