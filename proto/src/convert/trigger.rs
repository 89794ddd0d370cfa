//! Converts the operations on triggers.

use stator_model::{Error, Result, api};

use super::present;
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    CreateTriggerRequest => TriggerDescription,
    UpdateTriggerRequest,
    DeleteTriggerRequest,
    ListTriggersRequest => ListTriggersResponse,
    ListTriggerFailuresRequest => ListTriggerFailuresResponse,
    ResendTriggerFailureRequest => ResendTriggerFailureResponse,
}

convert_growing! {
    TriggerOptions <-> TriggerOptions {
        url, function, secret, batch_size, window_ms, timeout_ms, reports_item_failures, bisects,
        retries_max, age_max_s, is_paused, is_unordered,
        filters: filters_to_wire / filters_from_wire
    }
    CreateTrigger <-> CreateTriggerRequest {
        table_name, trigger_name, starts_at_oldest, options: present / options_from_wire
    }
    UpdateTrigger <-> UpdateTriggerRequest {
        table_name, trigger_name, dismisses_missed_changes, options: present / options_from_wire
    }
    DeleteTrigger <-> DeleteTriggerRequest { table_name, trigger_name }
    ListTriggers <-> ListTriggersRequest { table_name }
    ListTriggersAnswer <-> ListTriggersResponse {} [triggers]
    TriggerDescription <-> TriggerDescription {
        table_name, trigger_name, starts_at_oldest, kinesis_stream_arn, created_ms, has_ended,
        lag_ms, last_error, missed_ms, abandoned, is_starting, warnings, delivered, filtered,
        options: present / options_from_wire
    }
    ListTriggerFailures <-> ListTriggerFailuresRequest { table_name, trigger_name, next_token }
    ListTriggerFailuresAnswer <-> ListTriggerFailuresResponse { next_token } [failures]
    TriggerFailure <-> TriggerFailure { id, failed_ms, records, attempts, reason }
    ResendTriggerFailure <-> ResendTriggerFailureRequest { table_name, trigger_name, id, discards }
    ResendTriggerFailureAnswer <-> ResendTriggerFailureResponse { error }
}

fn options_from_wire(options: Option<v1::TriggerOptions>) -> Result<api::TriggerOptions> {
    options.unwrap_or_default().try_into()
}

fn filters_to_wire(filters: Option<Vec<String>>) -> Option<v1::TriggerFilters> {
    filters.map(|patterns| v1::TriggerFilters { patterns })
}

fn filters_from_wire(filters: Option<v1::TriggerFilters>) -> Result<Option<Vec<String>>> {
    Ok(filters.map(|filters| filters.patterns))
}
