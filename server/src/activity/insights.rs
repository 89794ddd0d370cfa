//! The setting of a table that decides whether the sample keeps the values of its keys.
//!
//! A table that was never switched keeps them only while a console is open.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stator_catalog::records::TableRecord;

/// The last `UpdateContributorInsights` of a table or of a global index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Switch {
    pub(crate) is_enabled: bool,
    pub(crate) changed_ms: u64,
}

/// The switches by the name of the index. The table's own has the empty name.
pub(crate) type Switches = BTreeMap<String, Switch>;

/// Reads the switches in a table's options, which `dynamodb::options` stores.
pub(crate) fn switches(table: &TableRecord) -> Switches {
    #[derive(Deserialize)]
    struct Options {
        insights: Switches,
    }
    let options = table.options.as_ref().and_then(|json| serde_json::from_str(json).ok());
    let mut switches = options.map(|options: Options| options.insights).unwrap_or_default();
    let has_index = |name: &str| table.settings.indexes.iter().any(|it| it.index.name == name);
    switches.retain(|name, _| name.is_empty() || has_index(name));
    switches
}
