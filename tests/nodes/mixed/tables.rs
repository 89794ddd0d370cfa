//! Creates, deletes and restores tables.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures::future::try_join_all;
use serde_json::json;
use stator::api::TriggerOptions;
use stator::{Client, GlobalIndex, IndexProjection, KeyType, StreamView};
use stator_model::vector::{DistanceFunction, VectorIndex};
use stator_test_workload::items::{POLICY, VECTORS, arn_of, scan};

use super::changes::split_to;
use super::history::now;
use super::plan::{Feature, Sizes};
use super::site::{LABEL, Site, Table};
use super::writers::fill;
use crate::cluster::region_name;
use crate::unrecorded_split::client_of;
use crate::vectors::text;

pub(super) const GLOBAL: &str = "global";
pub(super) const LOCAL: &str = "local";
pub(super) const TRIGGER: &str = "trigger";
const SCHEDULE_MS: u64 = 10_000;

/// Creates a table with these features, and lets the writers use it.
pub(super) async fn create(
    site: &Site,
    mut features: Vec<Feature>,
    sizes: Sizes,
) -> Result<Arc<Table>, String> {
    if features.contains(&Feature::Triggers) {
        features.push(Feature::Stream);
    }
    let regions = if features.contains(&Feature::Regions) { site.regions() } else { &[] };
    let table = Table::new(format!("table-{}", site.next()), features, regions.to_vec());
    site.note(&format!("CREATE {} {:?} {sizes:?}", table.name, table.features));
    let (client, name) = (&site.client, table.name.as_str());
    let mut request = client.create_table().table_name(name).partitions(sizes.partitions);
    request = request.partition_key("id", KeyType::N).sort_key("part", KeyType::S);
    let add_part = |kind: &str| {
        let part = format!("{kind}-{}", site.next());
        table.parts.lock().insert(part.clone(), true);
        part
    };
    for _ in (0..sizes.local_indexes).filter(|_| table.has(Feature::LocalIndexes)) {
        request = request.local_index(add_part(LOCAL), "group", KeyType::N, IndexProjection::All);
    }
    for _ in (0..sizes.global_indexes).filter(|_| table.has(Feature::GlobalIndexes)) {
        request = request.global_index(GlobalIndex::new(add_part(GLOBAL), "group", KeyType::N));
    }
    for feature in &table.features {
        request = match feature {
            Feature::Stream => request.stream(StreamView::NewImage),
            Feature::Label => request.label(LABEL),
            Feature::Zones => request.leader_zone(site.draw(|rng| rng.pick(&["a", "b", "c"]))),
            Feature::Vectors => {
                let kind = DistanceFunction::DotProduct;
                request.vector_index(VectorIndex::new(add_part(VECTORS), "v", 2, kind))
            }
            _ => request,
        };
    }
    let send = || async {
        match request.clone().send().await {
            Err(error) if !error.is_resource_in_use() => Err(error),
            _ => client.wait_until_active(name).await,
        }
    };
    site.insist(&format!("the creation of {name}"), send).await?;
    fill(site, &table, 8).await?;
    configure(site, &table).await?;
    for _ in (0..sizes.triggers).filter(|_| table.has(Feature::Triggers)) {
        add_trigger(site, &table).await?;
    }
    if let Some(index) = table.parts_named(GLOBAL).first() {
        split_to(site, &table, Some(index), sizes.index_partitions).await?;
        fill(site, &table, sizes.index_partitions.into()).await?;
    }
    site.tables.lock().push(table.clone());
    Ok(table)
}

async fn configure(site: &Site, table: &Table) -> Result<(), String> {
    let (client, name) = (&site.client, table.name.as_str());
    if table.has(Feature::Expiry) {
        let expiry = client.update_time_to_live().table_name(name).attribute_name("ends");
        site.request("UpdateTimeToLive", || expiry.clone().send()).await?;
    }
    if table.has(Feature::Recovery) {
        let recovery = client.update_continuous_backups().table_name(name).enabled(true);
        site.insist("UpdateContinuousBackups", || recovery.clone().send()).await?;
    }
    if table.has(Feature::Schedule) {
        let schedule = client.update_backup_schedule().table_name(name);
        let schedule = schedule.interval_ms(SCHEDULE_MS).retention_ms(SCHEDULE_MS);
        site.insist("UpdateBackupSchedule", || schedule.clone().send()).await?;
    }
    if table.has(Feature::Policy) {
        let request = json!({"ResourceArn": arn_of(name), "Policy": POLICY});
        site.api.call("PutResourcePolicy", &request).await?;
    }
    for host in &table.regions {
        let add = || async {
            let update = client.update_table().table_name(name).add_region(region_name(*host));
            match update.send().await.map_err(text) {
                Err(why) if !why.contains("already") => return Err(why),
                _ => {}
            }
            client_of(*host).wait_until_active(name).await.map_err(text)
        };
        site.api.until(&format!("{name} reaches the region of host {host}"), add).await?;
    }
    Ok(())
}

/// Returns whether the table has accepted the trigger.
pub(super) async fn add_trigger(site: &Site, table: &Table) -> Result<bool, String> {
    let (name, mut options) = (format!("{TRIGGER}-{}", site.next()), TriggerOptions::default());
    options.url = Some(format!("{}/{name}", site.receiver.url));
    options.timeout_ms = Some(1000);
    let request = site.client.create_trigger().table_name(&table.name).trigger_name(&name);
    let request = request.starts_at_oldest(true).options(options);
    let is_added = site.request("CreateTrigger", || request.clone().send()).await?.is_some();
    table.parts.lock().extend(is_added.then_some((name, true)));
    Ok(is_added)
}

/// Deletes a table in all regions. The writers use it until it is gone.
pub(super) async fn delete(site: &Site, table: &Arc<Table>) -> Result<(), String> {
    let name = table.name.as_str();
    table.is_doomed.store(true, Relaxed);
    site.focus_on(table);
    let delete_in = |client: Client| async move {
        let attempt = || async {
            match client.delete_table().table_name(name).send().await {
                Err(error) if !error.is_resource_not_found() => Err(text(error)),
                _ => client.wait_until_deleted(name).await.map_err(text),
            }
        };
        site.api.until(&format!("the deletion of {name}"), attempt).await
    };
    let others = table.regions.iter().map(|host| client_of(*host));
    try_join_all(others.chain([site.client.clone()]).map(delete_in)).await?;
    site.tables.lock().retain(|it| !Arc::ptr_eq(it, table));
    Ok(())
}

/// Restores a new backup of a table, or else its latest moment, and checks the items. Returns
/// whether the table has allowed that.
pub(super) async fn restore(site: &Site, source: &Table, is_backup: bool) -> Result<bool, String> {
    let (client, name, begun) = (&site.client, format!("restored-{}", site.next()), now());
    let (partitions, mut indexes) =
        (site.draw(|rng| 1 + rng.below(3) as u32), source.parts_named(""));
    let moment = if is_backup {
        let create = client.create_backup().table_name(&source.name).backup_name(&name);
        let Some(created) = site.request("CreateBackup", || create.clone().send()).await? else {
            return Ok(false);
        };
        let (moment, arn) = ((begun, now()), created.backup_arn);
        let has_ended = || async {
            let it = client.describe_backup().backup_arn(&arn).send().await.map_err(text)?;
            if it.is_available || it.failure.is_some() { Ok(it) } else { Err("not yet".into()) }
        };
        if let Some(why) = site.api.until(&format!("the backup {name}"), has_ended).await?.failure {
            // The table's last backup replaces those that its deletion has interrupted.
            return if source.is_doomed() { Ok(false) } else { Err(format!("{arn}: {why}")) };
        }
        let restore = client.restore_table_from_backup().backup_arn(arn).target_table_name(&name);
        site.request("a restore", || restore.clone().partitions(partitions).send()).await?;
        moment
    } else {
        // The clocks of the nodes differ a little.
        let wanted_ms = stator_machine::wall_ms() + 1000;
        let is_uploaded = || async {
            let describe = client.describe_continuous_backups().table_name(&source.name);
            match site.request("the recovery", || describe.clone().send()).await? {
                Some(it) if it.recovery_days.is_some() && it.latest_ms < wanted_ms => {
                    Err(format!("{it:?}"))
                }
                state => Ok(state.is_some_and(|it| it.recovery_days.is_some())),
            }
        };
        let is_uploaded = site.api.until("the latest moment", is_uploaded).await?;
        let restore = client.restore_table_to_point_in_time().source_table_name(&source.name);
        site.request("a restore", || restore.clone().target_table_name(&name).send()).await?;
        (if is_uploaded { begun } else { 0 }, now())
    };
    let has_ended = || async {
        match client.describe_restore().table_name(&name).send().await {
            Err(error) if error.is_resource_not_found() && !is_backup => Ok(None),
            Ok(state) if state.is_complete || state.failure.is_some() => Ok(Some(state)),
            other => Err(format!("{other:?}")),
        }
    };
    let Some(state) = site.api.until(&format!("the restore {name}"), has_ended).await? else {
        return Ok(false);
    };
    if let Some(why) = state.failure {
        return Err(format!("the restore {name} of {} has failed: {why}", source.name));
    }
    let (items, _) = site.api.until(&name, || scan(client, &name, None)).await?;
    source.history.lock().check(&items, Some(moment)).map_err(|why| format!("{name}: {why}"))?;
    let features = Vec::from_iter(source.has(Feature::Label).then_some(Feature::Label));
    let table = Table::new(name, features, Vec::new());
    indexes.retain(|it| !it.starts_with(TRIGGER) && source.parts_named(it).contains(it));
    table.parts.lock().extend(indexes.into_iter().map(|it| (it, true)));
    for (id, number) in items {
        let mut history = table.history.lock();
        let place = history.begin(Some(id), Some(number), false);
        history.end(place);
    }
    site.tables.lock().push(table);
    Ok(true)
}
