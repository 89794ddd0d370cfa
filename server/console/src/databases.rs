//! Shows the separate databases of a server for tests.

use maud::html;
use stator_server_protocols::browsers::choice::{DatabaseChoice, PATH};
use stator_server_protocols::databases::DatabaseName;

use super::layout::{Page, Section, badge, grid};

/// The page that lists the databases.
pub(super) fn list(choice: &DatabaseChoice) -> Page {
    let default = DatabaseName::default();
    let rows = html! {
        @for name in std::iter::once(&default).chain(&choice.listed) {
            tr { td {
                a href={ "/tables?database=" (name.encoded()) } { (name.to_string()) }
                @if *name == choice.name { " " (badge("good", "chosen")) }
            } }
        }
    };
    let body = html! {
        h1 { "Databases" }
        p .soft { "Each access key and region has its own tables. The choice applies to all tabs of this browser." }
        (grid(&["Name"], &rows))
    };
    Page::new("Databases", Section::None, body)
}

impl Page {
    /// Shows the chosen database above the page.
    pub(super) fn with_database(self, choice: Option<&DatabaseChoice>) -> Self {
        let Some(choice) = choice else { return self };
        let body = html! {
            p .soft {
                "Database " strong { (choice.name.to_string()) } " · " a href=(PATH) { "Choose another" }
            }
            (self.body)
        };
        Self { body, ..self }
    }
}
