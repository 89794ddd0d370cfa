//! Splits on sled, which has no snapshots of its own. The other tests use fjall.

use stator_server::config::EngineKind;

use super::{split, start};
use crate::in_process::{get, put};

const TABLE: &str = "music";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_on_sled_keep_their_items_and_split_again_after_a_restart() {
    let mut cluster = start(1, |config| config.engine = EngineKind::Sled).await;
    cluster.create_table(TABLE).await;
    let ids: Vec<String> = (0..16).map(|id: u32| id.to_string()).collect();
    for partitions in [2_u32, 4] {
        let value = partitions.to_string();
        for (number, id) in ids.iter().enumerate() {
            if number == ids.len() / 2 {
                split(&cluster.any(), TABLE, partitions).await;
            }
            put(&cluster.any(), TABLE, id, &value).await;
        }
        cluster.crash(0).await;
        cluster.restart(0).await;
        cluster.wait_ready().await;
        for id in &ids {
            assert_eq!(get(&cluster.any(), TABLE, id).await.as_ref(), Some(&value), "item {id}");
        }
    }
}
