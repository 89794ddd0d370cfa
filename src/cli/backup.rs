//! `stator backup`: creates, lists, verifies and deletes backups.

use std::time::Duration;

use indicatif::{HumanBytes, ProgressBar};
use serde_json::{Value, json};
use stator_client::api::BackupDescription;

use super::endpoints::{Connection, Endpoints};
use super::output::{self, Failure, Format, Output, Question, note, print, print_columns, time};

/// How often to check whether a backup or a restore is complete.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(100);

/// Create, list, verify or delete backups
///
/// `stator restore` creates a table from one.
#[derive(Debug, clap::Args)]
pub(crate) struct Backup {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Back up a table as it is now, and wait until the backup is complete
    Create {
        /// Name of the table
        table: String,
        /// Give the backup this name [default: the table's name and the time]
        #[arg(long)]
        name: Option<String>,
        /// Do not wait
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        endpoints: Endpoints,
    },
    /// List backups, the oldest first
    List {
        /// List only the backups of this table
        table: Option<String>,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        endpoints: Endpoints,
    },
    /// Read a backup to its end, and check its objects
    Verify {
        /// Name or ARN of the backup
        backup: String,
        #[command(flatten)]
        endpoints: Endpoints,
    },
    /// Delete a backup
    Delete {
        /// Name or ARN of the backup
        backup: String,
        /// Delete without asking
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        endpoints: Endpoints,
    },
}

pub(crate) async fn run(backup: Backup) -> Result<(), Failure> {
    match backup.command {
        Command::Create { table, name, no_wait, output, endpoints } => {
            let connection = endpoints.connect()?.about(&table);
            let mut backup = create(&connection, &table, name).await?;
            if !no_wait {
                backup = wait(&connection, backup).await?;
            }
            note_shared_disk(backup.shares_disk);
            show(&[backup], output)
        }
        Command::List { table, output, endpoints } => {
            show(&list(&endpoints.connect()?, table.as_deref()).await?, output)
        }
        Command::Verify { backup, endpoints } => {
            let connection = endpoints.for_backup_store().connect()?;
            verify(&connection, &find(&connection, &backup).await?).await
        }
        Command::Delete { backup, yes, endpoints } => {
            let connection = endpoints.connect()?;
            delete(&connection, find(&connection, &backup).await?, yes).await
        }
    }
}

pub(super) fn note_shared_disk(shares_disk: bool) {
    if shares_disk {
        note("The backups are on the same disk as the data. --backup-store puts them elsewhere.");
    }
}

async fn create(
    connection: &Connection,
    table: &str,
    name: Option<String>,
) -> Result<BackupDescription, Failure> {
    let name = name.unwrap_or_else(|| {
        let now = time(stator_machine::wall_ms()).replace(['-', ':'], "");
        format!("{table:.200}-{now}")
    });
    let created = connection.client.create_backup().table_name(table).backup_name(name).send();
    created.await.map_err(|error| connection.backup_failure(error))
}

async fn wait(
    connection: &Connection,
    mut backup: BackupDescription,
) -> Result<BackupDescription, Failure> {
    let bar = output::bar(ProgressBar::new_spinner(), "{spinner} {msg} {elapsed}");
    bar.set_message(format!("backing up about {} items", backup.item_count));
    let mut watch = StoreWatch::new();
    while !backup.is_available {
        if let Some(why) = backup.failure {
            return Err(Failure::refused(format!("the backup has failed: {why}")));
        }
        tokio::time::sleep(POLL_EVERY).await;
        bar.tick();
        watch.check(connection, &backup.table_name, &bar).await;
        let described = connection.client.describe_backup().backup_arn(backup.backup_arn).send();
        backup = described.await.map_err(|error| connection.failure(error))?;
    }
    Ok(backup)
}

/// Says once why a backup or a restore makes no progress.
pub(super) struct StoreWatch {
    next_check: Option<tokio::time::Instant>,
}

impl StoreWatch {
    const CHECK_EVERY: Duration = Duration::from_secs(3);

    pub(super) fn new() -> Self {
        Self { next_check: Some(tokio::time::Instant::now() + Self::CHECK_EVERY) }
    }

    pub(super) async fn check(&mut self, connection: &Connection, table: &str, bar: &ProgressBar) {
        if self.next_check.is_none_or(|at| at.elapsed().is_zero()) {
            return;
        }
        *self = Self::new();
        let tables = connection.describe_cluster().await.map(|it| it.backups).unwrap_or_default();
        if let Some(why) =
            tables.into_iter().find(|it| it.table_name == table).and_then(|it| it.problem)
        {
            bar.suspend(|| note(format_args!("Waiting for the backup store: {why}")));
            self.next_check = None;
        }
    }
}

async fn list(
    connection: &Connection,
    table: Option<&str>,
) -> Result<Vec<BackupDescription>, Failure> {
    let mut request = connection.client.list_backups();
    if let Some(table) = table {
        request = request.table_name(table);
    }
    let mut backups = Vec::new();
    loop {
        let page = request.clone().send().await.map_err(|error| connection.failure(error))?;
        backups.extend(page.backups);
        let Some(last) = page.last_evaluated_backup_arn else { return Ok(backups) };
        request = request.exclusive_start_backup_arn(last);
    }
}

/// Finds a backup by its ARN, or by a name that no other one has.
pub(super) async fn find(
    connection: &Connection,
    name: &str,
) -> Result<BackupDescription, Failure> {
    if name.starts_with("arn:") {
        let described = connection.client.describe_backup().backup_arn(name).send().await;
        return described.map_err(|error| connection.failure(error));
    }
    let mut named = list(connection, None).await?;
    named.retain(|backup| backup.backup_name == name);
    match <[_; 1]>::try_from(named) {
        Ok([backup]) => Ok(backup),
        Err(none) if none.is_empty() => Err(Failure::refused(format!(
            "no backup has the name {name}: see `stator backup list`"
        ))),
        Err(several) => Err(Failure::refused(format!(
            "{} backups have the name {name}: give an ARN from `stator backup list`",
            several.len()
        ))),
    }
}

async fn verify(connection: &Connection, backup: &BackupDescription) -> Result<(), Failure> {
    let bar = output::bar(ProgressBar::new_spinner(), "{spinner} {bytes} verified {elapsed}");
    let (mut position, mut records) = (Some(0), 0);
    while let Some(at) = position {
        let request = connection.client.verify_backup().backup_arn(&backup.backup_arn).position(at);
        let verified = request.send().await.map_err(|error| connection.failure(error))?;
        bar.inc(verified.verified_bytes);
        (position, records) = (verified.next_position, records + verified.records);
    }
    let (name, bytes) = (&backup.backup_name, HumanBytes(bar.position()));
    drop(bar);
    print(format_args!("{name} is intact: {} in {bytes}", output::counted(records, "record")))
}

async fn delete(
    connection: &Connection,
    backup: BackupDescription,
    is_confirmed: bool,
) -> Result<(), Failure> {
    let BackupDescription { backup_arn, backup_name, table_name, created_ms, .. } = backup;
    if !is_confirmed {
        let created = time(created_ms);
        let text = format!("Delete the backup {backup_name} of {table_name} from {created}?");
        Question { text, what: "to delete the backup", declined: "nothing was deleted" }.ask()?;
    }
    let deleted = connection.client.delete_backup().backup_arn(backup_arn).send().await;
    deleted.map(drop).map_err(|error| connection.backup_failure(error))
}

fn state(backup: &BackupDescription) -> &'static str {
    match (backup.is_available, &backup.failure) {
        (true, _) => "available",
        (false, None) => "creating",
        (false, Some(_)) => "failed",
    }
}

fn to_json(backup: &BackupDescription) -> Value {
    json!({
        "name": backup.backup_name,
        "table": backup.table_name,
        "arn": backup.backup_arn,
        "state": state(backup),
        "failure": backup.failure,
        "created": time(backup.created_ms),
        "expires": backup.expires_ms.map(time),
        "item_count": backup.item_count,
        "size_bytes": backup.size_bytes,
    })
}

fn show(backups: &[BackupDescription], output: Output) -> Result<(), Failure> {
    if output.json(Format::Text) {
        return backups.iter().map(to_json).try_for_each(print);
    }
    let mut rows = vec![["NAME", "TABLE", "CREATED", "STATE", "ITEMS", "ARN"].map(str::to_owned)];
    rows.extend(backups.iter().map(|backup| {
        [
            backup.backup_name.clone(),
            backup.table_name.clone(),
            time(backup.created_ms),
            state(backup).to_owned(),
            backup.item_count.to_string(),
            backup.backup_arn.clone(),
        ]
    }));
    print_columns(&rows)
}
