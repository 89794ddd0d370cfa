//! `stator table placement`: the label and the leader zone of a table.

use clap::builder::NonEmptyStringValueParser;
use serde_json::json;
use stator_client::api::UpdatePlacement;

use crate::endpoints::Endpoints;
use crate::output::{Failure, Format, Output, note, print, print_columns};

// An empty value is refused, so that an unset variable in a script cannot remove a label.
#[derive(Debug, clap::Args)]
pub(crate) struct PlacementFlags {
    /// Keep the table and its indexes on nodes that have this label in their --labels
    #[arg(long, value_name = "LABEL", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) label: Option<String>,

    /// Prefer this zone for the leaders of the table and its indexes
    #[arg(long, value_name = "ZONE", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) leader_zone: Option<String>,
}

/// Show or change which nodes store a table, and which zone leads it
#[derive(Debug, clap::Args)]
pub(crate) struct Placement {
    /// Name of the table
    table: String,
    #[command(flatten)]
    flags: PlacementFlags,
    /// Allow all nodes that are not dedicated
    #[arg(long, conflicts_with = "label")]
    no_label: bool,
    /// Allow leaders in all zones
    #[arg(long, conflicts_with = "leader_zone")]
    no_leader_zone: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

impl Placement {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let connection = self.endpoints.connect()?.about(&self.table);
        let mut change = UpdatePlacement::new(&self.table);
        change.label = self.no_label.then(String::new).or(self.flags.label);
        change.leader_zone = self.no_leader_zone.then(String::new).or(self.flags.leader_zone);
        let answer = if change.is_empty() {
            connection.client.describe_placement().table_name(&self.table).send().await
        } else {
            let moves = "Replicas and leaders move in the background: see `stator status`.";
            connection.client.execute(change).await.inspect(|_| note(moves))
        };
        let placement = answer.map_err(|error| {
            connection.failure_with_advice(error, "The command can be repeated.")
        })?;
        if self.output.json(Format::Text) {
            return print(json!({"label": placement.label, "leader_zone": placement.leader_zone}));
        }
        let rows = [("label", placement.label), ("leader_zone", placement.leader_zone)];
        print_columns(
            &rows.map(|(name, it)| [name, it.as_deref().unwrap_or("-")].map(str::to_owned)),
        )
    }
}
