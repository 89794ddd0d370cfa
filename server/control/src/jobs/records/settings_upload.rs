//! The record of the last upload of the cluster's settings.

use serde::{Deserialize, Serialize};

/// It exists for as long as the object in the store may.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SettingsUpload {
    /// The version of the access settings that was last uploaded, or has failed to.
    pub(crate) access_version: Option<u64>,
    pub(crate) problem: Option<String>,
}
