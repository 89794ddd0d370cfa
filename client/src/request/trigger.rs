//! Triggers, and the batches that they have abandoned.

use stator_model::api::TriggerOptions;

use super::operations;

operations! {
    /// Creates a trigger, which sends the records of a table's stream to a receiver.
    fn create_trigger() -> CreateTriggerBuilder of CreateTrigger {
        /// The table's name.
        table_name: impl Into<String> => String,
        /// The trigger's name: 1 to 64 characters of `a-z A-Z 0-9 _ -`.
        trigger_name: impl Into<String> => String,
        /// Whether it starts at the stream's oldest record, instead of the next change.
        starts_at_oldest: bool,
        /// The options, with either a URL or a function.
        options: TriggerOptions,
    }
    /// Changes, pauses or resumes a trigger. It keeps its position.
    fn update_trigger() -> UpdateTriggerBuilder of UpdateTrigger {
        /// The table's name.
        table_name: impl Into<String> => String,
        /// The trigger's name.
        trigger_name: impl Into<String> => String,
        /// The options to change.
        options: TriggerOptions,
        /// Stops reporting the changes that the trigger has missed so far.
        dismisses_missed_changes: bool,
    }
    /// Deletes a trigger.
    fn delete_trigger() -> DeleteTriggerBuilder of DeleteTrigger {
        /// The table's name.
        table_name: impl Into<String> => String,
        /// The trigger's name.
        trigger_name: impl Into<String> => String,
    }
    /// Describes the triggers of a table.
    fn list_triggers() -> ListTriggersBuilder of ListTriggers {
        /// The table's name.
        table_name: impl Into<String> => String,
    }
    /// Lists the batches that a trigger has abandoned, the oldest first.
    fn list_trigger_failures() -> ListTriggerFailuresBuilder of ListTriggerFailures {
        /// The table's name.
        table_name: impl Into<String> => String,
        /// The trigger's name.
        trigger_name: impl Into<String> => String,
        /// Where to continue: the token of the previous page.
        next_token: impl Into<String> => String,
    }
    /// Sends an abandoned batch again, and deletes it if the receiver accepts it.
    fn resend_trigger_failure() -> ResendTriggerFailureBuilder of ResendTriggerFailure {
        /// The table's name.
        table_name: impl Into<String> => String,
        /// The trigger's name.
        trigger_name: impl Into<String> => String,
        /// The batch's id.
        id: impl Into<String> => String,
        /// Deletes the batch without sending it.
        discards: bool,
    }
}
