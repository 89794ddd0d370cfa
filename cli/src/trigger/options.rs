//! The flags that `stator trigger create` and `update` share. The node checks their ranges.

use stator_client::api::TriggerOptions;
use stator_server::config::parse_duration;

use crate::json_argument::read_checked;
use crate::output::Failure;

/// Lambda's value for a limit that is not set.
const UNLIMITED: i32 = -1;

#[derive(Debug, clap::Args)]
pub(super) struct OptionFlags {
    /// Post the batches to this URL
    #[arg(long, conflicts_with = "function")]
    url: Option<String>,

    /// Invoke the function with this name or ARN, at AWS or at the nodes' --lambda-endpoint
    #[arg(long, value_name = "NAME")]
    function: Option<String>,

    /// Sign the posts with this file of the nodes' --trigger-secrets
    #[arg(long, value_name = "NAME", conflicts_with = "function")]
    secret: Option<String>,

    /// Send at most this many changes in a batch [default: 100]
    #[arg(long, value_name = "N")]
    batch_size: Option<u32>,

    /// Wait up to this long for a batch to fill, as in 500ms [default: 0s]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    batch_window: Option<u32>,

    /// Count a call as failed after this time [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    call_timeout: Option<u32>,

    /// Send only changes that match this pattern of Lambda, as JSON or @FILE; repeat the flag for
    /// alternatives
    #[arg(long, value_name = "PATTERN")]
    filter: Vec<String>,

    /// Read batchItemFailures from the answer, and retry from the first failed change
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    report_item_failures: Option<bool>,

    /// Retry a failed batch in two halves
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    bisect: Option<bool>,

    /// Abandon a batch after this many retries [default: unlimited]
    #[arg(long, value_name = "N", value_parser = retries)]
    max_retries: Option<i32>,

    /// Abandon changes that are older than this, as in 1h [default: unlimited]
    #[arg(long, value_name = "TIME", value_parser = age_seconds)]
    max_age: Option<i32>,
}

impl OptionFlags {
    pub(super) fn read(&self) -> Result<TriggerOptions, Failure> {
        let mut options = TriggerOptions::default();
        options.url.clone_from(&self.url);
        options.function.clone_from(&self.function);
        options.secret.clone_from(&self.secret);
        options.batch_size = self.batch_size;
        options.window_ms = self.batch_window;
        options.timeout_ms = self.call_timeout;
        options.reports_item_failures = self.report_item_failures;
        options.bisects = self.bisect;
        options.retries_max = self.max_retries;
        options.age_max_s = self.max_age;
        for pattern in &self.filter {
            options.filters.get_or_insert_default().push(read_checked("--filter", pattern)?);
        }
        Ok(options)
    }
}

fn milliseconds(text: &str) -> Result<u32, String> {
    u32::try_from(parse_duration(text)?.as_millis()).map_err(|_| "the time is too long".to_owned())
}

fn retries(text: &str) -> Result<i32, String> {
    match text {
        "unlimited" => Ok(UNLIMITED),
        _ => text.parse().map_err(|_| "expected a whole number, or unlimited".to_owned()),
    }
}

fn age_seconds(text: &str) -> Result<i32, String> {
    match text {
        "unlimited" | "-1" => Ok(UNLIMITED),
        _ => Ok(milliseconds(text)?.div_ceil(1000).cast_signed()),
    }
}
