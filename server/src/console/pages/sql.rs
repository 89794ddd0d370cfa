//! Runs a statement of PartiQL.

use maud::{Markup, html};
use stator_model::partiql::Statement;
use stator_model::{EncodedItem, Result};
use stator_proto::operation::Effect;
use stator_proto::v1::ExecuteStatementRequest;
use tokio::time::Instant;

use super::items::table_of;
use crate::advice::counted;
use crate::console::format::duration;
use crate::console::layout::{Page, Section, error_box};
use crate::console::visit::Visit;
use crate::dynamodb::inside;

/// How many items a page reads, before the statement filters them.
const PAGE_ITEMS: u32 = 200;

/// A link only fills in the statement: it `runs` when the form is submitted.
pub(in crate::console) async fn show(visit: &Visit<'_>, runs: bool) -> Result<Page> {
    let result = if runs { run(visit).await } else { Ok(html! {}) };
    let body = html! {
        h1 { "PartiQL" }
        form .card.stack method="post" action="/sql" {
            label .wide {
                "Statement"
                textarea name="statement" rows="4" spellcheck="false" required autofocus
                    placeholder="SELECT * FROM music WHERE artist = 'Acme'" { (visit.form.get("statement")) }
            }
            div .inline { button .primary { "Run" } span .soft { "or press Ctrl-Enter" } }
        }
        @match &result { Ok(answer) => (answer), Err(error) => (error_box(Some(error))) }
    };
    Ok(Page::new("PartiQL", Section::Sql, body).with_error(result.as_ref().err()))
}

async fn run(visit: &Visit<'_>) -> Result<Markup> {
    let text = visit.form.get("statement").trim().trim_end_matches(';');
    let statement = Statement::parse(text, &[])?;
    let request = ExecuteStatementRequest {
        statement: text.to_owned(),
        consistent_read: false,
        limit: statement.is_read().then_some(PAGE_ITEMS),
        next_token: visit.form.given("next").map(str::to_owned),
    };
    let begun = Instant::now();
    let (answer, effect) = inside::execute(visit.entry(), &request, &visit.data_context()?).await?;
    let took = duration(begun.elapsed().as_secs_f64() * 1000.0);
    let items = answer.items.into_iter().map(|item| EncodedItem::from_bytes(item).decode());
    let items = items.collect::<Result<Vec<_>>>()?;
    let name = statement.table_name();
    let may_link = visit.may(stator_model::api::OperationKind::DescribeTable, Some(name));
    let table = if may_link { visit.table(name).await.ok() } else { None };
    Ok(html! {
        section .card {
            (table_of(&items, table.as_ref().map(|table| (name, &table.key_schema))))
            form .inline method="post" action="/sql" {
                span .soft role="status" {
                    @if effect == Effect::Read { (counted(items.len(), "item")) } @else { "Done" } " in " (took)
                }
                @if let Some(next) = &answer.next_token {
                    input type="hidden" name="statement" value=(text);
                    button name="next" value=(next) { "Next page" }
                }
            }
        }
    })
}
