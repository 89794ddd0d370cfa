//! Follows the changes of a table. The page has its position in a form, which the script submits
//! again and again.

use maud::{Markup, html};
use stator_files::grid::line;
use stator_model::api::{Record, StreamSwitch, UpdateTable, Watch, WatchFrom};
use stator_model::schema::StreamView;
use stator_model::{EncodedItem, Result};
use stator_proto::json::item_to_plain_json;

use crate::advice::counted;
use crate::console::Reply;
use crate::console::format::moment;
use crate::console::layout::{Page, badge, grid};
use crate::console::visit::Visit;

/// One answer shows at most so many changes. Nobody could read more.
const SHOWN_MAX: usize = 50;
const IMAGE_CHARS_MAX: usize = 300;

pub(in crate::console) async fn show(visit: &Visit<'_>, name: &str) -> Result<Page> {
    let place = visit.form.given("place").map(str::to_owned);
    if place.is_none() && !visit.table(name).await?.latest_stream.is_some_and(|it| it.is_on) {
        let body = html! {
            form .card.stack method="post" action={ "/tables/" (name) "/stream" } {
                p { "The table has no stream. A stream records each change, with the item before and after it." }
                button .primary { "Enable the stream" }
            }
        };
        return Ok(Page::of_table(name, "/changes", &body));
    }
    let watch =
        |place| visit.call(Watch { table_name: name.to_owned(), from: WatchFrom::Now, place });
    let mut answer = watch(place).await?;
    let skipped = answer.records.len().saturating_sub(SHOWN_MAX);
    // A busy table would leave the page further and further behind, so continue at its end.
    if !answer.is_all && skipped > 0 {
        answer.place = watch(None).await?.place;
    }
    answer.records.sort_by_key(|record| record.created_ms);
    let rows = html! {
        @for record in answer.records.iter().rev().take(SHOWN_MAX) { (row(record)) }
        @if skipped > 0 { tr { td .soft colspan="4" { "Not shown: at least " (counted(skipped, "change")) } } }
    };
    let body = html! {
        section #changes .card {
            form #follow .inline method="post" action={ "/tables/" (name) "/changes" } {
                @if let Some(place) = &answer.place {
                    input type="hidden" name="place" value=(place);
                    span .soft { "Changes appear here as they happen, the newest first." }
                    noscript { button { "Load new changes" } }
                } @else { span .soft { "The stream has ended." } }
            }
            (grid(&["Time", "Change", "Key", "Item"], &rows))
        }
    };
    Ok(Page::of_table(name, "/changes", &body))
}

fn row(record: &Record) -> Markup {
    let json = |item: &EncodedItem| {
        let text = item.decode().map(|item| item_to_plain_json(&item).to_string());
        line(&text.unwrap_or_default(), IMAGE_CHARS_MAX)
    };
    let kind = if record.by_expiry {
        "expired".to_owned()
    } else {
        record.event_name.name().to_lowercase()
    };
    html! {
        tr {
            td { (moment(record.created_ms)) }
            td { (badge("plain", &kind)) }
            td .wrap { code { (json(&record.keys)) } }
            td .wrap { @if let Some(item) = record.new_image.as_ref().or(record.old_image.as_ref()) { code { (json(item)) } } }
        }
    }
}

pub(in crate::console) async fn enable(visit: &Visit<'_>, name: &str) -> Result<Reply> {
    let stream = Some(StreamSwitch::On(StreamView::NewAndOldImages));
    visit
        .call(UpdateTable { table_name: name.to_owned(), stream, ..UpdateTable::default() })
        .await?;
    Ok(Reply::Redirect(format!("/tables/{name}/changes")))
}
