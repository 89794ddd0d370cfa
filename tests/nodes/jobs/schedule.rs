//! A backup schedule through a crash of the catalog's leader and an outage of the store.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use stator_model::sync::Mutex;
use stator_test_workload::callers::TABLE;
use tokio::time::sleep;

use super::api::text_at;
use super::stages::{Stage, User};
use crate::scenario::{Step, Steps};

/// The interval, and also the retention.
const INTERVAL_MS: u64 = 10_000;
const OVERDUE: &str = "is overdue";

struct ScheduleUser {
    user: User,
    /// The ARN of each period's backup.
    periods: Mutex<BTreeMap<u64, String>>,
}

pub(super) async fn play(seed: u64, steps: Steps, user: User) -> Result<(), String> {
    let owner = ScheduleUser { user, periods: Mutex::default() };
    let user = &owner.user;
    user.run(Stage::BackUp).await?;
    let (manual, leader) = (user.backups().await?, user.catalog_leader().await?);

    // The leader crashes while it starts the first backup.
    let descriptions = || {
        let calls = user.store.calls();
        calls.iter().filter(|it| it.verb == "put" && it.name.contains("/tables/")).count()
    };
    sleep(Duration::from_millis(500)).await;
    let before = descriptions();
    owner.set_schedule(true).await?;
    while descriptions() == before {
        sleep(Duration::from_millis(2)).await;
    }
    sleep(Duration::from_millis((15 + 7 * seed) % 120)).await;
    steps.lock().push_back(Step::Crash(leader));
    let first = owner.await_backups("the first backup", |arns| !arns.is_empty()).await?;
    steps.lock().push_back(Step::Restart(leader));
    owner.await_backups("its expiry", |arns| !arns.contains(&first[0])).await?;

    // The newest backup outlives its retention while the store refuses newer ones.
    user.store.refuse_all_puts(true);
    user.await_finding(OVERDUE, true).await?;
    let kept = owner.await_backups("one kept backup", |arns| arns.len() == 1).await?;
    *user.backup.lock() = (kept[0].clone(), user.items());
    user.change_items().await?;
    user.store.refuse_all_puts(false);
    user.run(Stage::Restore).await?;
    let copy = user.client.describe_backup_schedule().table_name("restored").send().await;
    assert_eq!(copy.map_err(|it| it.to_string())?.interval_ms, None, "a copy has no schedule");
    user.await_finding(OVERDUE, false).await?;

    owner.set_schedule(false).await?;
    owner.await_backups("the expiry of all", <[String]>::is_empty).await?;
    user.await_deletion("-00000001.json").await?;
    assert_eq!(user.backups().await?, manual, "only the manual backup stays");
    Ok(())
}

impl ScheduleUser {
    async fn set_schedule(&self, is_on: bool) -> Result<(), String> {
        let send = || async {
            let update = self.user.client.update_backup_schedule().table_name(TABLE);
            let update = match is_on {
                true => update.interval_ms(INTERVAL_MS).retention_ms(INTERVAL_MS),
                false => update.disables(true),
            };
            update.send().await.map_err(|error| error.to_string())
        };
        let answer = self.user.api.until("UpdateBackupSchedule", send).await?;
        assert_eq!(answer.interval_ms, is_on.then_some(INTERVAL_MS));
        Ok(())
    }

    /// Waits until the ARNs of the available scheduled backups are as wanted.
    async fn await_backups(
        &self,
        what: &str,
        is_wanted: impl Fn(&[String]) -> bool,
    ) -> Result<Vec<String>, String> {
        let list = || async {
            let arns = self.check_page(&self.user.api.send("ListBackups", &json!({})).await?);
            if is_wanted(&arns) { Ok(arns) } else { Err(format!("the table has {arns:?}")) }
        };
        self.user.api.until(what, list).await
    }

    /// Checks the available scheduled backups, and returns their ARNs.
    fn check_page(&self, page: &Value) -> Vec<String> {
        let ms = |time: &Value| (time.as_f64().expect("a time") * 1000.0).round() as u64;
        let (mut periods, mut arns) = (self.periods.lock(), Vec::new());
        for backup in page["BackupSummaries"].as_array().into_iter().flatten() {
            let is_scheduled = text_at(backup, "/BackupName").contains("-scheduled-");
            assert_eq!(backup["BackupExpiryDateTime"].is_number(), is_scheduled, "{backup}");
            if is_scheduled && backup["BackupStatus"] == "AVAILABLE" {
                let created_ms = ms(&backup["BackupCreationDateTime"]);
                assert_eq!(ms(&backup["BackupExpiryDateTime"]), created_ms + INTERVAL_MS);
                let arn = text_at(backup, "/BackupArn");
                let known = periods.entry(created_ms / INTERVAL_MS).or_insert_with(|| arn.clone());
                assert_eq!(*known, arn, "a period has two backups");
                arns.push(arn);
            }
        }
        arns
    }
}
