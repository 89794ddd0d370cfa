//! Lists, creates and restores backups.

use maud::{Markup, html};
use stator_model::Result;
use stator_model::api::{BackupDescription, CreateBackup, ListBackups, RestoreTableFromBackup};

use crate::console::Reply;
use crate::console::format::{bytes, count, link, moment};
use crate::console::layout::{Page, Section, badge, grid};
use crate::console::visit::Visit;

pub(in crate::console) async fn list(visit: &Visit<'_>) -> Result<Page> {
    let mut request = ListBackups::default();
    request.table_name = visit.form.given("table").map(str::to_owned);
    request.exclusive_start_backup_arn = visit.form.given("after").map(str::to_owned);
    let page = visit.call(request).await?;
    let rows = html! { @for backup in &page.backups { (row(backup)) } };
    let body = html! {
        h1 { "Backups" }
        section #backups .card data-live {
            @if page.backups.is_empty() { p .soft { "There are no backups yet." } } @else {
                (grid(&["Backup", "Table", "State", "Moment", ">Items", ">Size", "Restore as a new table"], &rows))
            }
            @if page.backups.iter().any(|backup| backup.shares_disk) {
                p .soft { "The backups are on the same disk as the data. " code { "--backup-store" } " keeps them elsewhere." }
            }
            @if let Some(after) = &page.last_evaluated_backup_arn {
                p { a href=(link("/backups", &[("table", visit.form.get("table")), ("after", after)])) { "Next page" } }
            }
        }
        section .card {
            h2 { "Create a backup" }
            form .row method="post" action="/backups" {
                label { "Table" input name="table" required; }
                label { "Name of the backup" input name="name" required minlength="3"; }
                button .primary { "Create the backup" }
            }
        }
    };
    Ok(Page::new("Backups", Section::Backups, body))
}

fn row(backup: &BackupDescription) -> Markup {
    html! {
        tr {
            th scope="row" { (backup.backup_name) }
            td { (backup.table_name) }
            td { @match &backup.failure {
                Some(why) => { (badge("alarm", "failed")) " " (why) }
                None if backup.is_available => (badge("good", "available")),
                None => (badge("plain", "creating")),
            } }
            td { (moment(backup.created_ms)) }
            td .number { (count(backup.item_count)) }
            td .number { (bytes(backup.size_bytes)) }
            td { @if backup.is_available {
                form .inline.tight method="post" action="/backups/restore" {
                    input type="hidden" name="backup" value=(backup.backup_arn);
                    input name="name" aria-label="Name of the new table" placeholder="name" required minlength="3";
                    button { "Restore" }
                }
            } }
        }
    }
}

pub(in crate::console) async fn create(visit: &Visit<'_>) -> Result<Reply> {
    let [table, name] = ["table", "name"].map(|field| visit.form.get(field).trim());
    visit.call(CreateBackup::new(table, name)).await?;
    Ok(Reply::Redirect(link("/backups", &[("table", table)])))
}

pub(in crate::console) async fn restore(visit: &Visit<'_>) -> Result<Reply> {
    let name = visit.form.get("name").trim();
    visit.call(RestoreTableFromBackup::new(visit.form.get("backup"), name)).await?;
    Ok(Reply::Redirect(format!("/tables/{name}")))
}
