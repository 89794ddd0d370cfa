//! The problems of the cluster: those of `stator status`, and the hot keys that the visitor may see.

use maud::{Markup, html};
use stator_server_data::advice::{self, Level};

use super::hot_keys;
use crate::format::with_commands;
use crate::snapshot::Snapshot;
use crate::visit::Visit;

const SHOWN_MAX: usize = 20;

pub(super) fn list(visit: &Visit<'_>, snapshot: &Snapshot) -> Markup {
    let mut all = advice::findings(&snapshot.cluster, snapshot.now_ms);
    all.sort_by_key(|finding| finding.level);
    let hot: Vec<_> = hot_keys::problems(visit, snapshot).take(SHOWN_MAX).collect();
    html! {
        @if hot.is_empty() && all.iter().all(|finding| finding.level == Level::Info) {
            p .finding.good { "No problems: all nodes are ready, all tables have their copies, and requests are served." }
        }
        @for finding in all.iter().take(SHOWN_MAX) {
            p .finding.alarm[finding.level == Level::Alarm].warning[finding.level == Level::Warning] {
                (with_commands(&finding.text))
            }
        }
        @if all.len() > SHOWN_MAX { p .soft { code { "stator status" } " lists the other problems." } }
        @for problem in hot { p .finding.warning { (problem) } }
    }
}
