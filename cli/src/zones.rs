//! `stator admin zones`: whether a zone may have a majority of a partition's copies.

use serde_json::json;

use super::copies::require_complete;
use super::endpoints::Endpoints;
use super::output::{Failure, Format, Output, print};

/// Show or set whether a zone may have a majority of a partition's copies
///
/// Replicas move in the background. `stator status` lists the partitions that still break the rule.
#[derive(Debug, clap::Args)]
pub(super) struct Zones {
    /// How to spread copies over zones [default: show the setting]
    setting: Option<Setting>,

    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Setting {
    /// Give no zone a majority, even if healing has to wait; needs three zones
    Strict,
    /// Use a zone twice if no other can take a copy
    BestEffort,
}

impl Zones {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let connection = self.endpoints.connect_to_one_cluster().await?;
        let is_strict = if let Some(wanted) = self.setting.map(|it| it == Setting::Strict) {
            let set = connection.transport.set_strict_zones(wanted).await;
            set.map_err(|it| connection.cluster_failure(it))?;
            wanted
        } else {
            let cluster = connection.describe_cluster().await?;
            require_complete(cluster.copies.as_ref())?;
            cluster.strict_zones
        };
        if self.output.json(Format::Text) {
            return print(json!({ "strict_zones": is_strict }));
        }
        print(if is_strict { "strict" } else { "best-effort" })
    }
}
