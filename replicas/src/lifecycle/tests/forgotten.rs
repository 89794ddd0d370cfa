//! Replicas whose table has no record in the catalog (R33).

use super::*;

#[tokio::test]
async fn only_a_deleted_table_loses_its_replicas() {
    let node = TestNode::start();
    let name = |table: u64| ReplicaName { group: GroupId(table << 32), added_at: 0 };
    // Table 0 is the catalog, and the catalog has never assigned id 9.
    let stored = [0, 1, 5, 6, 8, 9].map(name);
    let removed = |last_forgotten| {
        let ids = TableIds { last_assigned: 8, last_forgotten };
        node.replicas_to_remove(stored.to_vec(), std::iter::empty(), ids)
    };
    assert_eq!(removed(0), [1, 5, 6, 8].map(name));
    assert_eq!(removed(5), [6, 8].map(name), "the data of a forgotten table stays");
}
