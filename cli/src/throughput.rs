//! `stator admin throughput`: whether tables are limited to their provisioned throughput.

use serde_json::json;

use super::endpoints::Endpoints;
use super::key::warn_of_unconfirmed;
use super::output::{Failure, Format, Output, print};

/// Show or set whether tables are limited to their provisioned throughput
///
/// If they are, a request beyond a table's capacity units gets
/// ProvisionedThroughputExceededException. Tables in on-demand mode have no limit.
#[derive(Debug, clap::Args)]
pub(super) struct Throughput {
    /// Enforce or ignore the capacity units of tables [default: show the setting]
    setting: Option<Setting>,

    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Setting {
    /// Refuse requests beyond them
    Enforce,
    /// Serve all requests, as a new cluster does
    Ignore,
}

impl Throughput {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let connection = self.endpoints.connect_to_one_cluster().await?;
        let (is_enforced, late) = match self.setting.map(|it| it == Setting::Enforce) {
            Some(wanted) => {
                let set = connection.transport.set_throughput_enforcement(wanted).await;
                (wanted, set.map_err(|it| connection.cluster_failure(it))?.unconfirmed_node_ids)
            }
            None => (connection.describe_cluster().await?.enforces_throughput, Vec::new()),
        };
        warn_of_unconfirmed(&late);
        if self.output.json(Format::Text) {
            return print(json!({ "enforces_throughput": is_enforced }));
        }
        print(if is_enforced { "enforce" } else { "ignore" })
    }
}
