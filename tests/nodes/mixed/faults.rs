//! Causes one fault at a time, and repairs it.

use std::convert::Infallible;
use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_storage::partition::AppliedRecord;
use stator_storage::partition::spec::list_specs;
use tokio::time::{sleep, timeout};

use super::plan::{Fault, scaled};
use super::site::Site;
use crate::round::count_copies;
use crate::scenario::Step;

/// A fault that waits for a step of a job gives up after this time.
const STEP_WAIT: Duration = Duration::from_secs(3);

/// A fault that has begun, with its host.
#[derive(Clone, Copy)]
pub(super) struct ActiveFault(Fault, u8);

/// Causes random faults while `is_on` says so.
pub(super) async fn run(site: &Site, is_on: impl Fn() -> bool) -> Result<(), String> {
    let mut kinds = site.plan.faults.clone();
    loop {
        site.pause_below(800).await;
        let Some(fault) = site.pick(&kinds).filter(|_| is_on()) else { return Ok(()) };
        let _turn = site.turn.lock().await;
        let host = site.pick(&site.api.hosts()).expect("a node");
        match fault {
            Fault::StopController | Fault::StopAll => {
                stop_repeatedly(site, fault).await?;
                continue;
            }
            Fault::LostEngine => {
                // The other nodes agree to a rebuild only if they have all partitions.
                kinds.retain(|it| *it != fault);
                if count_copies(&site.transport).await.is_err() {
                    continue;
                }
            }
            _ => {}
        }
        // Writes are in flight when the fault begins.
        site.pick(&site.lasting_tables()).iter().for_each(|table| site.focus_on(table));
        site.pause_below(50).await;
        let active = begin(site, fault, host);
        site.pause_below(2500).await;
        end(site, active).await?;
    }
}

/// Stops the controller after a few steps of the next change, and some of its successors after a few
/// more. So the work advances step by step, while the locks of the first stop remain.
async fn stop_repeatedly(site: &Site, fault: Fault) -> Result<(), String> {
    let mut host = controller(site).await?;
    _ = timeout(STEP_WAIT, site.changed.notified()).await;
    for _ in 0..site.draw(|rng| scaled(rng, 8)) {
        _ = timeout(STEP_WAIT, await_steps(site, site.draw(|rng| 1 + rng.index(4)))).await;
        let active = begin(site, fault, host);
        site.pause_below(500).await;
        end(site, active).await?;
        host = next_controller(site).await?;
    }
    Ok(())
}

/// Like [`controller`], but returns before a new controller has had time for a step.
pub(super) async fn next_controller(site: &Site) -> Result<u8, String> {
    // A restart takes a moment, and the first entry of a new leader counts as a step.
    sleep(Duration::from_millis(20)).await;
    _ = timeout(STEP_WAIT, await_steps(site, 1)).await;
    controller(site).await
}

/// The host of the catalog's leader.
pub(super) async fn controller(site: &Site) -> Result<u8, String> {
    let find = || async {
        let cluster = site.cluster().await?;
        let leader =
            cluster.nodes.iter().find(|it| Some(it.node_id) == cluster.catalog_leader_node_id);
        let host = leader.and_then(|it| it.endpoint.rsplit(['.', ':']).nth(1)?.parse().ok());
        host.ok_or_else(|| "the catalog has no leader".to_owned())
    };
    site.api.until("DescribeCluster", find).await
}

/// Waits for so many steps of the jobs. A step writes to the catalog or to the backup store, or it
/// creates or removes replicas. The effects of one millisecond count as one step.
pub(super) async fn await_steps(site: &Site, count: usize) {
    let effects = || {
        let engines = Vec::from_iter(site.storages.lock().values().map(|it| it.engine()));
        let hosts = Vec::from_iter(site.storages.lock().keys().copied());
        let own = hosts.iter().zip(&engines).filter(|(host, _)| site.api.hosts().contains(host));
        let applied = own.filter_map(|(_, it)| AppliedRecord::read(&**it, CATALOG_GROUP).ok()?);
        let replicas = engines.iter().map(|it| list_specs(&**it).map_or(0, |it| it.len()));
        (applied.map(|it| it.mark.index).max(), Vec::from_iter(replicas), site.store.write_count())
    };
    let mut last = effects();
    for _ in 0..count {
        while std::mem::replace(&mut last, effects()) == last {
            sleep(Duration::from_millis(1)).await;
        }
    }
}

pub(super) fn begin(site: &Site, fault: Fault, host: u8) -> ActiveFault {
    let host = match fault {
        Fault::RegionDown => site.pick(site.regions()).unwrap_or(0),
        _ => host,
    };
    site.faults.lock().extend((host != 0 || fault != Fault::RegionDown).then_some(fault));
    site.note(&format!("FAULT {fault:?} at host {host}"));
    set(site, ActiveFault(fault, host), true);
    ActiveFault(fault, host)
}

pub(super) async fn end(site: &Site, active: ActiveFault) -> Result<(), String> {
    site.note(&format!("REPAIRED {:?}", active.0));
    set(site, active, false);
    if active.0 == Fault::LostEngine {
        site.pause_below(100).await;
        site.api.until("the rebuild", || count_copies(&site.transport)).await?;
    }
    Ok(())
}

fn set(site: &Site, ActiveFault(fault, host): ActiveFault, is_on: bool) {
    let (network, hosts) = (&site.world.network, site.api.hosts());
    let power = |host| site.step(if is_on { Step::Crash(host) } else { Step::Restart(host) });
    match fault {
        Fault::RegionDown if host == 0 => {}
        Fault::Crash | Fault::StopController | Fault::RegionDown => power(host),
        Fault::StopAll => hosts.into_iter().for_each(power),
        // The callers still reach it.
        Fault::CutOff => network.cut_off(host, [&hosts, site.regions()].concat(), is_on),
        Fault::CutLink => network.cut((host, if host == 3 { hosts[0] } else { 3 }), is_on),
        Fault::Pause => site.step(Step::Pause(host, is_on)),
        Fault::FullDisk if is_on => site.step(Step::FailEngine(host)),
        Fault::FullDisk => site.step(Step::LeaveFree(host, 1 << 39)),
        Fault::LostEngine => site.step(if is_on { Step::Crash(host) } else { Step::Rebuild(host) }),
        Fault::StoreDown => site.store.refuse_all_puts(is_on),
        Fault::ReceiverDown => site.receiver.set_down(is_on),
    }
}

/// Runs `work` beside a task that never ends.
pub(super) async fn beside<T>(
    endless: impl Future<Output = Infallible>,
    work: impl Future<Output = T>,
) -> T {
    tokio::select! {
        biased;
        result = work => result,
        never = endless => match never {},
    }
}
