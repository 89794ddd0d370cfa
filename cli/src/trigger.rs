//! `stator trigger`: sends the changes of a table to HTTP endpoints and functions.

mod failures;
mod options;
mod show;

use stator_client::api::{CreateTrigger, DeleteTrigger, TriggerOptions, UpdateTrigger};
use stator_client::{ErrorCode, StreamView};

use self::options::OptionFlags;
use super::endpoints::{Connection, Endpoints};
use super::output::{Failure, Format, Output, Question, note};

/// Send the changes of a table to an HTTP endpoint or a Lambda function
///
/// The receiver gets Lambda's event for DynamoDB: each change at least once, and in order for each
/// key. Nodes call only the hosts in their --trigger-hosts.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    Create(Box<Create>),
    List(show::List),
    /// Show the options of a trigger, its lag and its last error
    #[command(alias = "describe")]
    Show(Shown),
    Update(Box<Update>),
    /// Stop the delivery, and keep the trigger's position
    Pause(Shown),
    /// Continue the delivery of a paused trigger
    Resume(Shown),
    Delete(Delete),
    /// List the batches that a trigger has abandoned
    Failures(Shown),
    Resend(failures::Resend),
    /// Stop reporting the changes that a trigger has missed so far
    ///
    /// Update its receiver from a scan of the table first. Abandoned batches stay.
    Dismiss(Shown),
}

// The arguments that select a trigger.
#[derive(Debug, clap::Args)]
struct Selected {
    /// Name of the table
    table: String,

    /// Name of the trigger
    name: String,

    #[command(flatten)]
    endpoints: Endpoints,
}

#[derive(Debug, clap::Args)]
pub(super) struct Shown {
    #[command(flatten)]
    trigger: Selected,
    #[command(flatten)]
    output: Output,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "SCREAMING_SNAKE_CASE")]
enum StartingPosition {
    /// The next change
    Latest,
    /// The oldest change in the stream
    TrimHorizon,
}

/// Create a trigger
///
/// A table without a stream gets one with NEW_AND_OLD_IMAGES.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("receiver").args(["url", "function"]).required(true))]
pub(super) struct Create {
    #[command(flatten)]
    options: OptionFlags,

    /// Start the delivery here
    #[arg(long, value_name = "POSITION", value_enum, ignore_case = true, default_value = "LATEST")]
    starting_position: StartingPosition,

    /// Deliver nothing until `stator trigger resume`
    #[arg(long)]
    paused: bool,

    /// Succeed if the table has a trigger with this name, and leave it unchanged
    #[arg(long)]
    if_not_exists: bool,

    #[command(flatten)]
    shown: Shown,
}

/// Change the receiver or the options of a trigger
///
/// The trigger keeps its position, and the options that are not given.
#[derive(Debug, clap::Args)]
pub(super) struct Update {
    #[command(flatten)]
    options: OptionFlags,

    /// Remove all filter patterns
    #[arg(long, conflicts_with = "filter")]
    no_filter: bool,

    /// Stop signing requests
    #[arg(long, conflicts_with = "secret")]
    no_secret: bool,

    /// Let a Kinesis destination reorder the changes of a key, so that it needs fewer calls
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    unordered: Option<bool>,

    #[command(flatten)]
    shown: Shown,
}

/// Delete a trigger, with its pending and abandoned changes
#[derive(Debug, clap::Args)]
pub(super) struct Delete {
    /// Delete without asking
    #[arg(long)]
    yes: bool,

    #[command(flatten)]
    trigger: Selected,
}

pub(super) async fn run(command: Command) -> Result<(), Failure> {
    match command {
        Command::Create(create) => create.run().await,
        Command::List(list) => list.run().await,
        Command::Show(Shown { trigger, output }) => {
            show::print_one(&show::find(&trigger.endpoints.connect()?, &trigger).await?, output)
        }
        Command::Update(update) => update.run().await,
        Command::Pause(shown) => shown.set_paused(true).await,
        Command::Resume(shown) => shown.set_paused(false).await,
        Command::Delete(delete) => delete.run().await,
        Command::Failures(shown) => failures::list(&shown).await,
        Command::Resend(resend) => resend.run().await,
        Command::Dismiss(shown) => shown.dismiss().await,
    }
}

impl Selected {
    fn change_failure(&self, connection: &Connection, error: stator_client::Error) -> Failure {
        let Self { table, name, .. } = self;
        let advice = format!(
            "The change may have been made: check with `stator trigger show {table} {name}`."
        );
        connection.failure_with_advice(error, &advice)
    }
}

impl Shown {
    async fn set_paused(&self, is_paused: bool) -> Result<(), Failure> {
        let mut options = TriggerOptions::default();
        options.is_paused = Some(is_paused);
        self.update(options).await
    }

    async fn dismiss(&self) -> Result<(), Failure> {
        let Self { trigger, output } = self;
        let connection = trigger.endpoints.connect()?;
        let request = connection.client.update_trigger().table_name(&trigger.table);
        let request = request.trigger_name(&trigger.name).dismisses_missed_changes(true);
        request.send().await.map_err(|it| trigger.change_failure(&connection, it))?;
        let found = show::find(&connection, trigger).await?;
        if found.missed_ms.is_some() {
            let why = "It keeps missing changes, or the node runs a version before 0.1.4.";
            return Err(Failure::refused("the trigger still reports missed changes").and(why));
        }
        show::print_one(&found, *output)
    }

    async fn update(&self, options: TriggerOptions) -> Result<(), Failure> {
        let Self { trigger, output } = self;
        let connection = trigger.endpoints.connect()?;
        let request = UpdateTrigger::new(&trigger.table, &trigger.name, options);
        let answer = connection.client.execute(request).await;
        let answer = answer.map_err(|it| trigger.change_failure(&connection, it))?;
        if output.json(Format::Text) {
            return show::print_one(&answer, *output);
        }
        // The answer has the warnings of all nodes, but only the leaders know the state.
        let current = match show::find(&connection, trigger).await {
            Ok(mut found) => {
                found.warnings.retain(|it| !answer.warnings.contains(it));
                found.warnings.extend(answer.warnings);
                found
            }
            Err(_) => answer,
        };
        if current.last_error.is_some() {
            note("The last error stays until a call succeeds.");
        }
        show::print_one(&current, *output)
    }
}

impl Create {
    async fn run(&self) -> Result<(), Failure> {
        let Shown { trigger, output } = &self.shown;
        let mut request = CreateTrigger::new(&trigger.table, &trigger.name, self.options.read()?);
        request.starts_at_oldest = self.starting_position == StartingPosition::TrimHorizon;
        request.options.is_paused = Some(self.paused);
        let connection = trigger.endpoints.connect()?;
        let answer = match connection.client.execute(request.clone()).await {
            // The node checks this last, so an invalid trigger enables no stream.
            Err(error) if error.code() == Some(ErrorCode::StreamNotEnabled) => {
                enable_stream(&connection, &trigger.table).await?;
                connection.client.execute(request).await
            }
            answer => answer,
        };
        if self.if_not_exists
            && answer.as_ref().is_err_and(|error| error.is_resource_in_use())
            && let Ok(found) = show::find(&connection, trigger).await
        {
            note(format_args!("The trigger {} exists already, and stays unchanged.", trigger.name));
            return show::print_one(&found, *output);
        }
        show::print_one(&answer.map_err(|it| trigger.change_failure(&connection, it))?, *output)
    }
}

async fn enable_stream(connection: &Connection, table: &str) -> Result<(), Failure> {
    let (client, view) = (&connection.client, StreamView::NewAndOldImages);
    let enabled = client.update_table().table_name(table).start_stream(view).send().await;
    enabled.map_err(|error| connection.table_failure(error, table))?;
    note(format_args!("enabled the stream of {table}, with {}", view.name()));
    client.wait_until_active(table).await.map_err(|error| connection.failure(error))
}

impl Update {
    async fn run(&self) -> Result<(), Failure> {
        let mut options = self.options.read()?;
        if self.no_filter {
            options.filters = Some(Vec::new());
        }
        if self.no_secret {
            options.secret = Some(String::new());
        }
        options.is_unordered = self.unordered;
        if options == TriggerOptions::default() {
            return Err(Failure::usage("nothing to change: give an option, such as --batch-size"));
        }
        self.shown.update(options).await
    }
}

impl Delete {
    async fn run(&self) -> Result<(), Failure> {
        let Selected { table, name, endpoints } = &self.trigger;
        let connection = endpoints.connect()?;
        if !self.yes {
            show::find(&connection, &self.trigger).await?;
            let text = format!(
                "Delete the trigger {name} of {table}? It will not deliver its pending or abandoned changes."
            );
            Question { text, what: "to delete the trigger", declined: "nothing was deleted" }
                .ask()?;
        }
        let deleted = connection.client.execute(DeleteTrigger::new(table, name)).await;
        let deleted = deleted.map_err(|error| self.trigger.change_failure(&connection, error))?;
        note(format_args!("deleted the trigger {name} of {table}"));
        for text in &deleted.warnings {
            note(format_args!("{text}"));
        }
        Ok(())
    }
}
