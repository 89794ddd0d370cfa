//! The most requested partition keys.

use maud::{Markup, html};
use stator_proto::peer::v1::HotKey;

use crate::format::figure;
use crate::layout::grid;
use crate::snapshot::Snapshot;
use crate::visit::Visit;

/// A key is hot if it gets this many requests a second, and this share of its table's.
const HOT_RATE: f64 = 10.0;
const HOT_SHARE: f64 = 0.3;

fn share(snapshot: &Snapshot, key: &HotKey) -> f64 {
    let rate = key.reads + key.writes;
    rate / snapshot.table_rate(&key.table_name).max(rate).max(f64::MIN_POSITIVE)
}

/// The value of a key, if the sample has it and the visitor may see it.
fn name(visit: &Visit<'_>, snapshot: &Snapshot, key: &HotKey) -> Markup {
    match key.key.as_ref().filter(|_| visit.may_see_keys(snapshot, &key.table_name)) {
        Some(value) => html! { code { (value) } },
        None => html! { span .soft { "(hidden)" } },
    }
}

fn table_link(key: &HotKey) -> Markup {
    html! { a href={ "/tables/" (key.table_name.split(':').next().unwrap_or_default()) } { (key.table_name) } }
}

pub(super) fn list<'a>(
    visit: &Visit<'_>,
    snapshot: &Snapshot,
    keys: impl Iterator<Item = &'a HotKey>,
) -> Markup {
    let rows = html! {
        @for key in keys {
            tr {
                td .wrap { (name(visit, snapshot, key)) }
                td { (table_link(key)) }
                td .number { (figure(key.reads)) }
                td .number { (figure(key.writes)) }
                td .number { (format!("{:.0}%", 100.0 * share(snapshot, key))) }
            }
        }
    };
    html! {
        @if rows.0.is_empty() {
            p .soft { "No key was used in the last ten seconds." }
        } @else { (grid(&["Key", "Table", ">Reads/s", ">Writes/s", ">Share"], &rows)) }
    }
}

/// One sentence for each hot key.
pub(super) fn problems(visit: &Visit<'_>, snapshot: &Snapshot) -> impl Iterator<Item = Markup> {
    let busy = snapshot.hot_keys.iter().take_while(|key| key.reads + key.writes >= HOT_RATE);
    busy.filter(|key| share(snapshot, key) >= HOT_SHARE).map(|key| {
        html! {
            "the key " (name(visit, snapshot, key)) " is hot: it gets "
            (format!("{:.0}%", 100.0 * share(snapshot, key))) " of the requests for " (table_link(key))
            ". "
            @if key.writes > key.reads {
                "One node leads all its writes: spread them over several keys, as with a suffix"
            } @else {
                "Cache it, and avoid strongly consistent reads, which only one node serves"
            }
        }
    })
}
