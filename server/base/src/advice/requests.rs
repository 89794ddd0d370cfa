//! The findings about the requests of the last minute.

use std::collections::{BTreeMap, BTreeSet};

use stator_proto::v1::{DescribeClusterResponse, RecentRequests};

use super::{ADD_NODE, Finding, Level, counted};

/// Fewer failed, throttled or slow requests are no problem: one election can cause them.
const REQUESTS_MIN: u64 = 5;
/// More refusals than one a second are a problem, whatever their share is.
const REFUSALS_MAX: u64 = 60;

pub(super) fn findings(cluster: &DescribeClusterResponse) -> Vec<Finding> {
    let nodes = || cluster.nodes.iter().filter_map(|it| it.health.as_ref()?.requests.as_ref());
    let sum = |of: fn(&RecentRequests) -> u64| nodes().map(of).fold(0, u64::saturating_add);
    let errors = |of: fn(&RecentRequests) -> &BTreeMap<String, u64>| {
        let names: BTreeSet<_> = nodes().flat_map(of).map(|(name, _)| name.as_str()).collect();
        let count = nodes().flat_map(of).map(|(_, count)| *count).fold(0, u64::saturating_add);
        (count, Vec::from_iter(names).join(", "))
    };
    let total = sum(|it| it.count);
    let are_many = |count: u64| count >= REQUESTS_MIN && count > total / 100;
    let share = |count: u64| {
        let total = total.max(count);
        let percent = 100.0 * count as f64 / total as f64;
        format!("{count} of {} ({percent:.0}%) in the last minute", counted(total, "request"))
    };
    let mut all = Vec::new();
    let (failed, names) = errors(|it| &it.failed);
    if are_many(failed) {
        all.push(format!("{} failed with {names}: read the nodes' logs", share(failed)));
    }
    let ((throttled, names), overloads) = (errors(|it| &it.throttled), sum(|it| it.overloads));
    if are_many(throttled) || throttled > REFUSALS_MAX {
        all.push(format!(
            "{} were throttled with {names}: send fewer, or raise the limit that the error names",
            share(throttled)
        ));
    } else if overloads > REFUSALS_MAX {
        all.push(format!(
            "overloaded nodes refused a connection or request {} in the last minute: send fewer, or {ADD_NODE}", counted(overloads, "time")
        ));
    }
    let slow = sum(|it| it.slow);
    if are_many(slow) {
        all.push(format!(
            "{} took about 250 ms or more: check the disks, and look for hot keys",
            share(slow)
        ));
    }
    all.into_iter().map(|text| Level::Warning.of(text)).collect()
}
