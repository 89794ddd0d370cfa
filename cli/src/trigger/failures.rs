//! `stator trigger failures` and `resend`.

use std::time::Duration;

use serde_json::{Value, json};
use stator_client::api::{ListTriggerFailures, TriggerFailure};

use super::{Selected, Shown};
use crate::endpoints::Connection;
use crate::output::{Failure, Format, Question, note, print, time};

/// Longer than the longest call of a function.
const RESEND_TIMEOUT: Duration = Duration::from_secs(16 * 60);

/// Send abandoned batches again, the oldest first
///
/// They go to the trigger's current receiver, which may have newer changes of their keys already. A
/// delivered batch leaves the list of failures.
#[derive(Debug, clap::Args)]
pub(crate) struct Resend {
    /// Select this batch of `stator trigger failures`; can be repeated [default: all]
    #[arg(long)]
    id: Vec<String>,

    /// Delete the batches instead of sending them
    #[arg(long)]
    discard: bool,

    /// Discard without asking
    #[arg(long, requires = "discard")]
    yes: bool,

    #[command(flatten)]
    trigger: Selected,
}

async fn read(connection: &Connection, trigger: &Selected) -> Result<Vec<TriggerFailure>, Failure> {
    let mut request = ListTriggerFailures::new(&trigger.table, &trigger.name);
    let mut failures = Vec::new();
    loop {
        let page = connection.client.execute(request.clone()).await;
        let page = page.map_err(|error| connection.failure(error))?;
        failures.extend(page.failures);
        request.next_token = page.next_token;
        if request.next_token.is_none() {
            return Ok(failures);
        }
    }
}

pub(super) async fn list(Shown { trigger, output }: &Shown) -> Result<(), Failure> {
    let failures = read(&trigger.endpoints.connect()?, trigger).await?;
    if output.json(Format::Text) {
        let all = failures.iter().map(|it| {
            json!({
                "id": it.id,
                "failed": time(it.failed_ms),
                "changes": it.records,
                "attempts": it.attempts,
                "reason": it.reason,
            })
        });
        return print(all.collect::<Value>());
    }
    if failures.is_empty() {
        return print("The trigger has no abandoned batches.");
    }
    let mut rows = vec![["ID", "FAILED", "CHANGES", "ATTEMPTS", "REASON"].map(str::to_owned)];
    rows.extend(failures.into_iter().map(|it| {
        let reason = it.reason.replace(char::is_control, " ");
        [it.id, time(it.failed_ms), it.records.to_string(), it.attempts.to_string(), reason]
    }));
    output.columns(&rows)
}

impl Resend {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Self { id: mut ids, discard, yes, trigger } = self;
        let connection = trigger.endpoints.connect()?;
        if ids.is_empty() {
            ids.extend(read(&connection, &trigger).await?.into_iter().map(|it| it.id));
        }
        if discard && !yes && !ids.is_empty() {
            let text =
                format!("Discard {} of the abandoned batches of {}?", ids.len(), trigger.name);
            Question { text, what: "to discard them", declined: "nothing was discarded" }.ask()?;
        }
        let request = connection.client.resend_trigger_failure().table_name(&trigger.table);
        let request = request.trigger_name(&trigger.name).discards(discard).timeout(RESEND_TIMEOUT);
        let advice = "The batch may have been delivered: check with `stator trigger failures`.";
        let mut done = 0;
        for id in &ids {
            let answer = request.clone().id(id).send().await;
            match answer.map_err(|error| connection.failure_with_advice(error, advice))?.error {
                Some(why) => note(format_args!("batch {id}: {why:?}")),
                None => done += 1,
            }
        }
        let verb = if discard { "discarded" } else { "delivered" };
        let summary = format!("batches {verb}: {done} of {}", ids.len());
        if done < ids.len() {
            return Err(Failure::refused(summary).and("The others stay in the list of failures."));
        }
        print(summary)
    }
}
