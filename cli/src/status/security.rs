//! What `stator status` shows of the certificates of a node.

use serde_json::{Value, json};
use stator_proto::v1::NodeSecurity;

use crate::output::time;

pub(super) fn to_json(state: &NodeSecurity) -> Value {
    json!({
        "requires_tls": state.requires_tls,
        "certificate_serial": state.certificate_serial,
        "first_expiring_file": state.first_expiring_file,
        "first_expiry": time(state.first_expiry_ms),
        "plain_connections": state.plain_connections,
        "insecure_requests": state.insecure_requests,
        "trusted_regions": state.trusted_regions,
        "problems": state.problems,
    })
}
