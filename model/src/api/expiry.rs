//! Expiry of items (DynamoDB's time to live).

use crate::error::Result;
use crate::shape::{Document, check};

/// Enables or disables the expiry of items.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdateTimeToLive {
    /// The table's name.
    pub table_name: String,
    /// The attribute with the expiry time, a number of seconds since the Unix epoch. Fractions are
    /// ignored.
    pub attribute_name: String,
    /// Whether items expire.
    pub enabled: bool,
    /// Whether reads hide items that have expired but are not deleted yet. DynamoDB always returns
    /// them.
    pub hide_expired: bool,
}

impl UpdateTimeToLive {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let specification = vec![
            Document::text("AttributeName", &self.attribute_name),
            Document::present("Enabled"),
        ];
        let request = [
            Document::text("TableName", &self.table_name),
            ("TimeToLiveSpecification".into(), Document::Map(specification)),
        ];
        check("UpdateTimeToLive", &request)
    }
}

/// The answer of UpdateTimeToLive, which repeats the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdateTimeToLiveAnswer {
    /// The name of the attribute that contains the expiry time.
    pub attribute_name: String,
    /// Whether items expire.
    pub enabled: bool,
}

/// Describes the expiry settings of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeTimeToLive {
    /// The table's name.
    pub table_name: String,
}

impl DescribeTimeToLive {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        check("DescribeTimeToLive", &[Document::text("TableName", &self.table_name)])
    }
}

/// The answer of DescribeTimeToLive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeTimeToLiveAnswer {
    /// Whether items expire.
    pub status: TimeToLiveStatus,
    /// The attribute with the expiry time, if items expire.
    pub attribute_name: Option<String>,
    /// Whether reads hide expired items.
    pub hides_expired: bool,
}

/// The status of a table's expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimeToLiveStatus {
    /// Expiry is being enabled.
    Enabling,
    /// Items expire.
    Enabled,
    /// Expiry is being disabled.
    Disabling,
    /// Items do not expire.
    Disabled,
}

impl TimeToLiveStatus {
    /// DynamoDB's name for the status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Enabling => "ENABLING",
            Self::Enabled => "ENABLED",
            Self::Disabling => "DISABLING",
            Self::Disabled => "DISABLED",
        }
    }
}
