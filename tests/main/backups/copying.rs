//! What happens while the first base of a partition is copied.

use stator::KeyType;
use stator_test_support::process::{directory, eventually};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_uploaded_between_the_steps_of_a_copy_and_undone_by_a_restore() {
    let dir = directory();
    let options = stator::OpenOptions::new().backup_rate(1 << 20).table_partitions(1);
    let database = options.open(dir.path()).await.expect("opens");
    let (client, store) = (&database.client(), dir.path().join("backups"));
    let create = client.create_table().table_name("notes").partition_key("id", KeyType::N);
    create.send().await.expect("created");
    client.wait_until_active("notes").await.expect("active");
    let write = async |count: i64, text: &str| {
        for id in 0..count {
            let put = client.put_item().table_name("notes").item("id", id);
            put.item("text", text.repeat(256 << 10)).send().await.expect("written");
        }
    };
    let times = |folder: &str| {
        let inside = |it: &PathBuf| it.parent().is_some_and(|it| it.ends_with(folder));
        let time = |it: PathBuf| it.metadata().and_then(|it| it.modified()).ok();
        files(&store).into_iter().filter(inside).filter_map(time).collect::<Vec<_>>()
    };
    write(36, "a").await;
    let expected = items(client, "notes").await;

    let backup = client.create_backup().table_name("notes").backup_name("first").timeout(PATIENCE);
    let arn = backup.send().await.expect("begun").backup_arn;
    assert!(eventually(|| !times("items").is_empty()));
    write(9, "b").await;
    await_backup(client, &arn).await;
    let first_changes = times("changes").into_iter().min().expect("a run of changes");
    assert!(Some(first_changes) < times("items").into_iter().max());

    let restore = client.restore_table_from_backup().backup_arn(&arn).target_table_name("copy");
    restore.send().await.expect("started");
    client.wait_until_active("copy").await.expect("restored");
    assert!(items(client, "copy").await == expected);
}
