//! Converts the operations on expiry settings.

use stator_model::api::{self, TimeToLiveStatus};
use stator_model::error::{Error, Result};

use super::broken_answer;
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    UpdateTimeToLiveRequest => UpdateTimeToLiveResponse,
    DescribeTimeToLiveRequest => DescribeTimeToLiveResponse,
}

convert_same_fields! {
    UpdateTimeToLive <-> UpdateTimeToLiveRequest { table_name, attribute_name, enabled, hide_expired }
    UpdateTimeToLiveAnswer <-> UpdateTimeToLiveResponse { attribute_name, enabled }
    DescribeTimeToLive <-> DescribeTimeToLiveRequest { table_name }
}

impl From<api::DescribeTimeToLiveAnswer> for v1::DescribeTimeToLiveResponse {
    fn from(answer: api::DescribeTimeToLiveAnswer) -> Self {
        let status = match answer.status {
            TimeToLiveStatus::Enabling => v1::TimeToLiveStatus::Enabling,
            TimeToLiveStatus::Enabled => v1::TimeToLiveStatus::Enabled,
            TimeToLiveStatus::Disabling => v1::TimeToLiveStatus::Disabling,
            TimeToLiveStatus::Disabled => v1::TimeToLiveStatus::Disabled,
        };
        let (attribute_name, hides_expired) = (answer.attribute_name, answer.hides_expired);
        Self { status: status.into(), attribute_name, hides_expired }
    }
}

impl TryFrom<v1::DescribeTimeToLiveResponse> for api::DescribeTimeToLiveAnswer {
    type Error = Error;

    fn try_from(answer: v1::DescribeTimeToLiveResponse) -> Result<Self> {
        let status = match v1::TimeToLiveStatus::try_from(answer.status) {
            Ok(v1::TimeToLiveStatus::Enabling) => TimeToLiveStatus::Enabling,
            Ok(v1::TimeToLiveStatus::Enabled) => TimeToLiveStatus::Enabled,
            Ok(v1::TimeToLiveStatus::Disabling) => TimeToLiveStatus::Disabling,
            Ok(v1::TimeToLiveStatus::Disabled) => TimeToLiveStatus::Disabled,
            Ok(v1::TimeToLiveStatus::Unspecified) | Err(_) => {
                return Err(broken_answer("unknown expiry status"));
            }
        };
        let (attribute_name, hides_expired) = (answer.attribute_name, answer.hides_expired);
        Ok(Self { status, attribute_name, hides_expired })
    }
}
