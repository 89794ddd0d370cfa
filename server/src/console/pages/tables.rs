//! Lists, creates and deletes tables.

use maud::{Markup, html};
use stator_model::api::{CreateTable, DeleteTable, ListTables, OperationKind};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, StreamView};
use stator_model::{Error, Result};

use crate::advice::{counted, is_under_replicated};
use crate::console::Reply;
use crate::console::format::{bytes, count, figure, link};
use crate::console::layout::{Page, Section, badge, error_box, grid};
use crate::console::snapshot::Snapshot;
use crate::console::visit::{Form, Visit};

const PAGE: usize = 100;
const KEY_TYPES: [(&str, KeyType); 3] =
    [("string", KeyType::S), ("number", KeyType::N), ("binary", KeyType::B)];

/// `error` is that of a table that could not be created.
pub(in crate::console) async fn list(visit: &Visit<'_>, error: Option<&Error>) -> Result<Page> {
    if !visit.may(OperationKind::ListTables, None) {
        let body = html! {
            h1 { "Tables" }
            (error_box(error))
            form .card.row action="/open" {
                label { "Your key may not list tables. Name one" input name="name" required autofocus; }
                button .primary { "Open" }
            }
        };
        return Ok(Page::new("Tables", Section::Tables, body).with_error(error));
    }
    let (filter, after) = (visit.form.get("filter"), visit.form.get("after"));
    let mut names = names(visit).await?;
    let total = names.len();
    names.retain(|name| {
        name.to_lowercase().contains(&filter.to_lowercase()) && name.as_str() > after
    });
    let next = (names.len() > PAGE)
        .then(|| link("/tables", &[("filter", filter), ("after", &names[PAGE - 1])]));
    let snapshot = visit.snapshot().await?;
    let rows = html! { @for name in names.iter().take(PAGE) { (row(name, snapshot.as_deref())) } };
    let body = html! {
        div .title { h1 { "Tables" } p .soft { (counted(total, "table")) } }
        section .card {
            @if total == 0 { p .soft { "There are no tables yet." } } @else {
                form .row action="/tables" role="search" {
                    label { "Name contains" input name="filter" type="search" value=(filter); }
                    button { "Filter" }
                }
                (grid(&["Table", "State", ">Items", ">Size", ">Partitions", ">Copies", ">Requests/s"], &rows))
                @if let Some(next) = next { p { a href=(next) { "Next page" } } }
            }
        }
        details .card open[total == 0 || error.is_some()] {
            summary { "Create a table" }
            (error_box(error))
            (creation_form(&visit.form))
        }
    };
    Ok(Page::new("Tables", Section::Tables, body).with_error(error))
}

pub(in crate::console) async fn open(visit: &Visit<'_>) -> Result<Reply> {
    let table = visit.table(visit.form.get("name").trim()).await?;
    Ok(Reply::Redirect(format!("/tables/{}", table.table_name)))
}

async fn names(visit: &Visit<'_>) -> Result<Vec<String>> {
    let (mut names, mut request) = (Vec::new(), ListTables::default());
    loop {
        let page = visit.call(request.clone()).await?;
        names.extend(page.table_names);
        request.exclusive_start_table_name = page.last_evaluated_table_name;
        if request.exclusive_start_table_name.is_none() {
            return Ok(names);
        }
    }
}

fn row(name: &str, snapshot: Option<&Snapshot>) -> Markup {
    let known = snapshot.and_then(|snapshot| {
        let tables = &snapshot.cluster.copies.as_ref()?.tables;
        let at = tables.binary_search_by(|table| table.table_name.as_str().cmp(name)).ok()?;
        Some((snapshot, snapshot.record(name)?, &tables[at]))
    });
    html! {
        tr {
            th scope="row" { a href={ "/tables/" (name) } { (name) } }
            @if let Some((snapshot, record, copies)) = known {
                @let (items, size) = snapshot.state.size_of(record);
                td {
                    @if snapshot.unavailable.contains(&copies.table_id) { (badge("alarm", "unavailable")) }
                    @else if is_under_replicated(copies) { (badge("warning", "lacks copies")) }
                    @else { (super::table::status(record.describe().status.name())) }
                }
                td .number { a href={ "/tables/" (name) "/items" } { (count(items)) } }
                td .number { (bytes(size)) }
                td .number { (record.partitions.len()) }
                td .number { (copies.copies) " of " (copies.copies_wanted) }
                td .number { (figure(snapshot.table_rate(name))) }
            } @else { td colspan="6" {} }
        }
    }
}

fn creation_form(form: &Form) -> Markup {
    let key = |field: &str, label: &str, is_required: bool| {
        let type_field = format!("{field}_type");
        html! {
            div .row {
                label { (label) input name=(field) value=(form.get(field)) required[is_required]; }
                label {
                    "Type"
                    select name=(type_field) {
                        @for (name, _) in KEY_TYPES { option selected[form.get(&type_field) == name] { (name) } }
                    }
                }
            }
        }
    };
    html! {
        form .stack method="post" action="/tables" {
            label { "Name" input name="name" value=(form.get("name")) required minlength="3" maxlength="255"; }
            (key("key", "Partition key", true))
            (key("sort", "Sort key (optional)", false))
            label .check {
                input type="checkbox" name="stream" checked[form.given("stream").is_some()];
                "Record changes in a stream"
            }
            button .primary { "Create the table" }
        }
    }
}

pub(in crate::console) async fn create(visit: &Visit<'_>) -> Result<Reply> {
    let form = &visit.form;
    let key = |field: &str| {
        let named = KEY_TYPES.iter().find(|(name, _)| *name == form.get(&format!("{field}_type")));
        KeyAttribute {
            name: form.get(field).to_owned(),
            key_type: named.map_or(KeyType::S, |it| it.1),
        }
    };
    let request = CreateTable {
        table_name: form.get("name").trim().to_owned(),
        key_schema: KeySchema::new(key("key"), form.given("sort").map(|_| key("sort"))),
        partitions: None,
        deletion_protection: false,
        stream: form.given("stream").map(|_| StreamView::NewAndOldImages),
        global_indexes: Vec::new(),
    };
    match visit.call(request).await {
        Ok(created) => Ok(Reply::Redirect(format!("/tables/{}", created.table.table_name))),
        Err(error) => list(visit, Some(&error)).await.map(Reply::from).or(Err(error)),
    }
}

pub(in crate::console) async fn delete(visit: &Visit<'_>, name: &str) -> Result<Reply> {
    if visit.form.get("name") != name {
        return Err(Error::validation("Type the name of the table to delete it"));
    }
    visit.call(DeleteTable { table_name: name.to_owned() }).await?;
    Ok(Reply::Redirect("/tables".to_owned()))
}
