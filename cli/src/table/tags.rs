//! `stator table tags`: shows and changes the tags of a table.

use std::collections::BTreeSet;

use serde_json::json;
use stator_client::Client;
use stator_model::setting_tags::{split_index, warnings};

use crate::endpoints::Endpoints;
use crate::output::{Failure, Format, Output, note, print, print_fields};

/// Show or change the tags of a table
#[derive(Debug, clap::Args)]
pub(crate) struct Tags {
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

/// The names of a table's global and vector indexes. `None` if the caller may not read them.
async fn index_names(client: &Client, table: &str) -> Option<BTreeSet<String>> {
    let global = client.describe_table().table_name(table).send().await.ok()?.table.global_indexes;
    let vector = client.vector_indexes(table).await.ok()?;
    let global = global.into_iter().map(|it| it.index.name);
    Some(global.chain(vector.into_iter().map(|it| it.index.name)).collect())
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
        let names_index = listed.tags.keys().any(|key| split_index(key).is_some());
        let indexes = if names_index { index_names(client, name).await } else { None };
        let has_index = |index: &str| indexes.as_ref().is_none_or(|all| all.contains(index));
        for warning in warnings(&listed.tags, has_index) {
            note(format_args!("WARNING: {warning}"));
        }
        let tags = json!(listed.tags);
        if self.output.json(Format::Text) { print(tags) } else { print_fields(&tags) }
    }
}
