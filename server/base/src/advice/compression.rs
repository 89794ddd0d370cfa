//! Names the nodes that need a restart to compress their files.

use stator_proto::v1::DescribeClusterResponse;

use super::{Finding, Level, list_nodes};

pub(super) fn pending(cluster: &DescribeClusterResponse) -> Option<Finding> {
    let nodes = cluster.nodes.iter().filter(|node| node.compression_pending);
    let ids: Vec<_> = nodes.map(|node| node.node_id).collect();
    (!ids.is_empty()).then(|| {
        Level::Note.of(format!(
            "compression needs a restart of {}: restart one node at a time. Old files shrink when merges rewrite them",
            list_nodes(&ids)
        ))
    })
}

#[cfg(test)]
mod tests {
    use crate::advice::findings;
    use crate::advice::testing::{healthy, with};

    #[test]
    fn a_pending_compression_names_its_nodes() {
        assert_eq!(super::pending(&healthy()), None);
        let all = findings(&with(|it| it.nodes[2].compression_pending = true), 0);
        assert!(all.iter().any(|it| it.text.starts_with("compression needs a restart of node 3")));
    }
}
