//! Triggers, and the batches that they have abandoned.

/// The table with the abandoned batches of all triggers. It is created for the first one.
pub const TRIGGER_FAILURES_TABLE: &str = "stator.trigger-failures";
/// The name of the trigger that is a table's Kinesis destination.
pub const KINESIS_TRIGGER: &str = "kinesis";

/// The options of a trigger. An absent one has its default, or stays unchanged in an update.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TriggerOptions {
    /// The HTTP endpoint that receives the batches.
    pub url: Option<String>,
    /// The name or ARN of a Lambda function, instead of a URL.
    pub function: Option<String>,
    /// The name of the nodes' secret that signs requests to the URL. An empty name removes it.
    pub secret: Option<String>,
    /// The maximum number of records in a batch. The default is 100.
    pub batch_size: Option<u32>,
    /// How long a batch waits for more records. The default is 0.
    pub window_ms: Option<u32>,
    /// How long the receiver may take for a batch. The default is 30 seconds.
    pub timeout_ms: Option<u32>,
    /// Lambda's filter patterns. A record must match one, unless the list is empty.
    pub filters: Option<Vec<String>>,
    /// Whether the receiver answers with `batchItemFailures`.
    pub reports_item_failures: Option<bool>,
    /// Whether a failed batch is retried in two halves.
    pub bisects: Option<bool>,
    /// The retries after which a batch is abandoned. The default, -1, sets no limit.
    pub retries_max: Option<i32>,
    /// The age in seconds at which a record is abandoned. The default, -1, sets no limit.
    pub age_max_s: Option<i32>,
    /// Whether the delivery is paused.
    pub is_paused: Option<bool>,
    /// Whether a Kinesis destination may reorder the changes of a key, and so needs fewer calls.
    pub is_unordered: Option<bool>,
}

/// Creates a trigger, which sends the records of a table's stream to a receiver.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CreateTrigger {
    /// The table's name.
    pub table_name: String,
    /// The trigger's name: 1 to 64 characters of `a-z A-Z 0-9 _ -`.
    pub trigger_name: String,
    /// Whether it starts at the stream's oldest record, instead of the next change.
    pub starts_at_oldest: bool,
    /// The options, with either a URL or a function.
    pub options: TriggerOptions,
}

impl CreateTrigger {
    /// Creates a request.
    #[must_use]
    pub fn new(
        table_name: impl Into<String>,
        trigger_name: impl Into<String>,
        options: TriggerOptions,
    ) -> Self {
        Self {
            table_name: table_name.into(),
            trigger_name: trigger_name.into(),
            options,
            ..Self::default()
        }
    }
}

/// Changes, pauses or resumes a trigger. It keeps its position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdateTrigger {
    /// The table's name.
    pub table_name: String,
    /// The trigger's name.
    pub trigger_name: String,
    /// The options to change.
    pub options: TriggerOptions,
    /// Stops reporting the changes that the trigger has missed so far.
    pub dismisses_missed_changes: bool,
}

impl UpdateTrigger {
    /// Creates a request.
    #[must_use]
    pub fn new(
        table_name: impl Into<String>,
        trigger_name: impl Into<String>,
        options: TriggerOptions,
    ) -> Self {
        Self {
            table_name: table_name.into(),
            trigger_name: trigger_name.into(),
            options,
            ..Self::default()
        }
    }
}

/// Deletes a trigger.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeleteTrigger {
    /// The table's name.
    pub table_name: String,
    /// The trigger's name.
    pub trigger_name: String,
}

impl DeleteTrigger {
    /// Creates a request.
    #[must_use]
    pub fn new(table_name: impl Into<String>, trigger_name: impl Into<String>) -> Self {
        Self { table_name: table_name.into(), trigger_name: trigger_name.into() }
    }
}

/// Describes the triggers of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListTriggers {
    /// The table's name.
    pub table_name: String,
}

impl ListTriggers {
    /// Creates a request.
    #[must_use]
    pub fn new(table_name: impl Into<String>) -> Self {
        Self { table_name: table_name.into() }
    }
}

/// The triggers of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListTriggersAnswer {
    /// The triggers, by name.
    pub triggers: Vec<TriggerDescription>,
}

/// A trigger. Only ListTriggers reports the state of its delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TriggerDescription {
    /// The table's name.
    pub table_name: String,
    /// The trigger's name.
    pub trigger_name: String,
    /// Its options.
    pub options: TriggerOptions,
    /// Whether it has started at the stream's oldest record.
    pub starts_at_oldest: bool,
    /// The receiving stream, if the trigger is a Kinesis destination.
    pub kinesis_stream_arn: Option<String>,
    /// When it was created, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// Whether its stream was disabled, so that it gets no new changes.
    pub has_ended: bool,
    /// The age of its oldest undelivered change. Absent unless every partition reports it.
    pub lag_ms: Option<u64>,
    /// Why a batch is failing, or why the last one was abandoned.
    pub last_error: Option<String>,
    /// When changes or abandoned batches last expired before their delivery, unless that is
    /// dismissed.
    pub missed_ms: Option<u64>,
    /// The number of its batches in the table of failures, counted up to 1,000.
    pub abandoned: u64,
    /// Whether a partition may still lack the trigger.
    pub is_starting: bool,
    /// Why the trigger may not work as intended, and what its deletion leaves behind.
    pub warnings: Vec<String>,
    /// The changes that the current leaders of its partitions have delivered.
    pub delivered: u64,
    /// The changes that they have dropped, because they match no filter.
    pub filtered: u64,
}

impl TriggerDescription {
    /// The URL, the function, or the ARN of the Kinesis stream.
    #[must_use]
    pub fn receiver(&self) -> &str {
        let all = [&self.options.url, &self.options.function, &self.kinesis_stream_arn];
        all.into_iter().find_map(|it| it.as_deref()).unwrap_or_default()
    }

    /// One word for people: `paused`, `starting`, `failing`, `ended` or `active`.
    #[must_use]
    pub const fn state(&self) -> &'static str {
        match self.options.is_paused {
            Some(true) => "paused",
            _ if self.is_starting => "starting",
            _ if self.last_error.is_some() => "failing",
            _ if self.has_ended => "ended",
            _ => "active",
        }
    }
}

/// Lists the batches that a trigger has abandoned, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListTriggerFailures {
    /// The table's name.
    pub table_name: String,
    /// The trigger's name.
    pub trigger_name: String,
    /// Where to continue: the token of the previous page.
    pub next_token: Option<String>,
}

impl ListTriggerFailures {
    /// Creates a request.
    #[must_use]
    pub fn new(table_name: impl Into<String>, trigger_name: impl Into<String>) -> Self {
        Self { table_name: table_name.into(), trigger_name: trigger_name.into(), ..Self::default() }
    }
}

/// A page of abandoned batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListTriggerFailuresAnswer {
    /// The batches.
    pub failures: Vec<TriggerFailure>,
    /// Present if more may follow.
    pub next_token: Option<String>,
}

/// An abandoned batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TriggerFailure {
    /// The batch's id.
    pub id: String,
    /// When it was abandoned, in milliseconds since the Unix epoch.
    pub failed_ms: u64,
    /// The number of its records.
    pub records: u32,
    /// How often it was sent.
    pub attempts: u32,
    /// Why it was abandoned.
    pub reason: String,
}

/// Sends an abandoned batch again, and deletes it if the receiver accepts it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResendTriggerFailure {
    /// The table's name.
    pub table_name: String,
    /// The trigger's name.
    pub trigger_name: String,
    /// The batch's id.
    pub id: String,
    /// Deletes the batch without sending it.
    pub discards: bool,
}

impl ResendTriggerFailure {
    /// Creates a request.
    #[must_use]
    pub fn new(
        table_name: impl Into<String>,
        trigger_name: impl Into<String>,
        id: impl Into<String>,
    ) -> Self {
        Self {
            table_name: table_name.into(),
            trigger_name: trigger_name.into(),
            id: id.into(),
            ..Self::default()
        }
    }
}

/// The result of sending a batch again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResendTriggerFailureAnswer {
    /// Why the receiver has failed. The whole batch stays stored then.
    pub error: Option<String>,
}
