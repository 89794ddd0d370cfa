//! Converts the operations on expiry settings.

use stator_model::api::TimeToLiveStatus;

use super::{answered_enum, enum_to_wire};
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    UpdateTimeToLiveRequest => UpdateTimeToLiveResponse,
    DescribeTimeToLiveRequest => DescribeTimeToLiveResponse,
}

convert_same_variants! {
    TimeToLiveStatus { Enabling, Enabled, Disabling, Disabled }
}

convert_same_fields! {
    api::UpdateTimeToLive <-> UpdateTimeToLiveRequest {
        table_name, attribute_name, enabled, hide_expired
    };
    api::UpdateTimeToLiveAnswer <-> UpdateTimeToLiveResponse { attribute_name, enabled };
    api::DescribeTimeToLive <-> DescribeTimeToLiveRequest { table_name };
    api::DescribeTimeToLiveAnswer <-> DescribeTimeToLiveResponse {
        attribute_name, hides_expired,
        status: enum_to_wire / answered_enum("unknown expiry status")
    };
}
