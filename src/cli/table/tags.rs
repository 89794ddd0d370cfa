//! `stator table tags`: shows and changes the tags of a table.

use serde_json::json;

use crate::cli::endpoints::Endpoints;
use crate::cli::output::{Failure, Format, Output, print, print_fields};

/// Show or change the tags of a table
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Tags {
    /// Name of the table
    table: String,
    /// Add this tag, or replace its value; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = tag)]
    set: Vec<(String, String)>,
    /// Remove this tag; can be repeated
    #[arg(long, value_name = "KEY")]
    remove: Vec<String>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

fn tag(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

impl Tags {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let connection = self.endpoints.connect()?.about(&self.table);
        let (client, name) = (&connection.client, &self.table);
        let failed = |error| connection.failure_with_advice(error, "The command can be repeated.");
        if !self.set.is_empty() {
            let tags = self.set.into_iter().collect();
            client.tag_resource().table_name(name).tags(tags).send().await.map_err(failed)?;
        }
        if !self.remove.is_empty() {
            let request = client.untag_resource().table_name(name).tag_keys(self.remove);
            request.send().await.map_err(failed)?;
        }
        let listed =
            client.list_tags_of_resource().table_name(name).send().await.map_err(failed)?;
        let tags = json!(listed.tags);
        if self.output.json(Format::Text) { print(tags) } else { print_fields(&tags) }
    }
}
