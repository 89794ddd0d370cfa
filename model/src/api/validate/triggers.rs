//! Validation of the operations on triggers. The node checks receivers and filter patterns.

use std::fmt::Display;
use std::ops::RangeInclusive;

use super::backups::{check_table, validate};
use crate::api::{
    CreateTrigger, DeleteTrigger, KINESIS_TRIGGER, ListTriggerFailures, ListTriggers,
    ResendTriggerFailure, TriggerOptions, UpdateTrigger,
};
use crate::error::{Error, Result};

const TRIGGER_BATCH_MAX: u32 = 10_000;
const TRIGGER_WINDOW_MS: u32 = 5 * 60_000;
const TRIGGER_TIMEOUT_MS: u32 = 15 * 60_000;
const TRIGGER_RETRIES_MAX: i32 = 10_000;
const TRIGGER_AGE_S_MAX: i32 = 7 * 86_400;
/// The triggers of a table share its record in the catalog, which is one item.
const TRIGGER_FILTERS_BYTES_MAX: usize = 8 << 10;

validate! {
    CreateTrigger |it| {
        check_names(&it.table_name, &it.trigger_name)?;
        if it.trigger_name == KINESIS_TRIGGER {
            return Err(Error::validation("The name kinesis is reserved for Kinesis destinations"));
        }
        if it.options.url.is_none() && it.options.function.is_none() {
            return Err(Error::validation("A trigger needs a URL or a function"));
        }
        check_options(&it.options)
    };
    UpdateTrigger |it| {
        check_names(&it.table_name, &it.trigger_name).and(check_options(&it.options))
    };
    DeleteTrigger |it| check_names(&it.table_name, &it.trigger_name);
    ListTriggers |it| check_table(&it.table_name);
    ListTriggerFailures |it| {
        check_names(&it.table_name, &it.trigger_name)?;
        it.next_token.as_deref().map_or(Ok(()), |token| check_word("token", token, 128))
    };
    ResendTriggerFailure |it| {
        check_names(&it.table_name, &it.trigger_name).and(check_word("batch id", &it.id, 128))
    };
}

fn check_names(table: &str, trigger: &str) -> Result<()> {
    check_table(table).and(check_word("trigger name", trigger, 64))
}

fn check_word(what: &str, text: &str, length_max: usize) -> Result<()> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    if (1..=length_max).contains(&text.len()) && text.bytes().all(is_valid) {
        return Ok(());
    }
    Err(Error::validation(format!(
        "Invalid {what}: expected 1 to {length_max} characters of a-z A-Z 0-9 _ -"
    )))
}

fn check_options(options: &TriggerOptions) -> Result<()> {
    if options.url.is_some() && options.function.is_some() {
        return Err(Error::validation("A trigger cannot have both a URL and a function"));
    }
    if let Some(name) = options.secret.as_deref().filter(|name| !name.is_empty()) {
        check_word("secret name", name, 64)?;
    }
    let limit = |value: Option<i32>| value.filter(|value| *value != -1);
    let filter_bytes: usize = options.filters.iter().flatten().map(String::len).sum();
    check_range("length of the URL", options.url.as_ref().map(String::len), 1..=2048)?;
    check_range("length of the function", options.function.as_ref().map(String::len), 1..=256)?;
    check_range("size of all filters", Some(filter_bytes), 0..=TRIGGER_FILTERS_BYTES_MAX)?;
    check_range("batch size", options.batch_size, 1..=TRIGGER_BATCH_MAX)?;
    check_range("window in milliseconds", options.window_ms, 0..=TRIGGER_WINDOW_MS)?;
    check_range("timeout in milliseconds", options.timeout_ms, 1..=TRIGGER_TIMEOUT_MS)?;
    check_range("number of retries", limit(options.retries_max), 0..=TRIGGER_RETRIES_MAX)?;
    check_range("age in seconds", limit(options.age_max_s), 1..=TRIGGER_AGE_S_MAX)
}

fn check_range<T: Ord + Display>(
    what: &str,
    value: Option<T>,
    range: RangeInclusive<T>,
) -> Result<()> {
    let Some(value) = value.filter(|value| !range.contains(value)) else { return Ok(()) };
    let (min, max) = range.into_inner();
    Err(Error::validation(format!("Invalid {what} {value}: expected {min} to {max}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_option_is_named() {
        let error = |change: fn(&mut CreateTrigger)| {
            let options = TriggerOptions { function: Some("f".into()), ..Default::default() };
            let mut request = CreateTrigger::new("songs", "mail", options);
            change(&mut request);
            request.validate().err().map(|it| it.message().to_owned()).unwrap_or_default()
        };
        assert_eq!(error(|it| it.options.retries_max = Some(-1)), "");
        assert!(error(|it| it.options.retries_max = Some(-2)).contains("retries -2"));
        assert!(error(|it| it.options.batch_size = Some(0)).contains("batch size 0"));
        assert!(error(|it| it.options.function = None).contains("needs a URL"));
        assert!(error(|it| it.options.url = Some("u".into())).contains("both"));
        assert!(error(|it| it.options.secret = Some("../key".into())).contains("secret name"));
        assert!(error(|it| it.trigger_name = "a/b".into()).contains("trigger name"));
        assert!(error(|it| it.trigger_name = "kinesis".into()).contains("reserved"));
    }
}
