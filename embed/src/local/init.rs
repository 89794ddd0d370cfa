//! Creates tables, their items and their triggers when a database starts.

use std::collections::HashMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use stator_client::{Client, TableDescription, TableStatus};
use stator_files::mark::{self, Mark};
use stator_files::templates::{ENABLE_KINESIS, Parameters, Plan, Table, Trigger};
use stator_files::{Change, Columns, Options, Record, Source};
use stator_model::EncodedItem;
use stator_model::api::{CreateTrigger, ListTriggers, WriteRequest};
use stator_model::key::Key;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::LocalOptions;
use crate::Database;

/// The packages for Python and Node.js find warnings by this released name.
const LOG_TARGET: &str = "stator::local::init";

const ITEMS_AT_ONCE: usize = 100;

/// The sources of the first tables.
#[derive(Clone, Debug, Default)]
pub(super) struct Init {
    paths: Vec<PathBuf>,
    parameters: Parameters,
    /// Shared by the databases of a server.
    plan: Arc<OnceLock<Plan>>,
}

impl LocalOptions {
    /// Creates tables at the start, from a file or a folder with CreateTable requests, descriptions
    /// of tables, or templates of CloudFormation, SAM or the Serverless Framework. Data files that
    /// are named after a table are loaded into it. Triggers in these files are created last. A
    /// table or trigger that exists stays as it is. This can be called several times.
    #[must_use]
    pub fn init(mut self, path: impl Into<PathBuf>) -> Self {
        self.init.paths.push(path.into());
        self.init.plan = Arc::default();
        self
    }

    /// Sets a parameter of the templates of [`LocalOptions::init`].
    #[must_use]
    pub fn init_parameter(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.init.parameters.insert(name.into(), value.into());
        self.init.plan = Arc::default();
        self
    }
}

impl Init {
    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    pub(super) async fn run(&self, database: &Database, has_kinesis: bool) -> Result<(), String> {
        if self.is_empty() {
            return Ok(());
        }
        let (client, plan) = (database.client(), self.read().await?);
        for table in &plan.tables {
            let Table { name, source, .. } = table;
            if let Ok(found) = client.describe_table().table_name(name).send().await {
                if found.table.status != TableStatus::Deleting {
                    continue;
                }
                client.wait_until_deleted(name).await.map_err(text)?;
            }
            let place = format!("{}: table {name}", source.display());
            match create_table(database, table, &place).await {
                Ok(()) => {}
                Err(why) if table.is_optional => {
                    tracing::warn!(target: LOG_TARGET, "{place} is left out: {why}");
                    continue;
                }
                Err(why) => return Err(format!("{place}: {why}")),
            }
            if let Err(why) = fill(&client, table).await {
                // The next start would take a table with half of its items for complete.
                _ = client.update_table().table_name(name).deletion_protection(false).send().await;
                _ = client.delete_table().table_name(name).send().await;
                return Err(why);
            }
            for (operation, body) in &table.updates {
                // A test must not write to the real stream that its template names.
                if *operation == ENABLE_KINESIS && !has_kinesis {
                    tracing::warn!(
                        target: LOG_TARGET,
                        "{place}: the Kinesis destination is left out: it needs --kinesis-endpoint"
                    );
                } else if let Err(why) = database.node().call_json(operation, body).await {
                    tracing::warn!(target: LOG_TARGET, "{place}: {operation} is left out: {why}");
                }
            }
        }
        for Trigger { request, source, is_optional, .. } in &plan.triggers {
            let place = format!("{}: the trigger {}", source.display(), request.trigger_name);
            match create_trigger(&client, request).await {
                Ok(()) => {}
                Err(why) if *is_optional => {
                    tracing::warn!(target: LOG_TARGET, "{place} is left out: {why}");
                }
                Err(why) => return Err(format!("{place}: {why}")),
            }
        }
        Ok(())
    }

    /// Reads the definitions once, when the default database starts.
    async fn read(&self) -> Result<&Plan, String> {
        if let Some(plan) = self.plan.get() {
            return Ok(plan);
        }
        let (paths, parameters) = (self.paths.clone(), self.parameters.clone());
        let plan =
            spawn_blocking(move || Plan::read(&paths, &parameters)).await.map_err(text)??;
        for note in &plan.notes {
            tracing::warn!(target: LOG_TARGET, "{note}");
        }
        Ok(self.plan.get_or_init(|| plan))
    }
}

fn text(error: impl std::fmt::Display) -> String {
    format!("{error}")
}

/// Tries the request, and then its fallbacks.
async fn create_table(database: &Database, table: &Table, place: &str) -> Result<(), String> {
    let mut result = database.node().call_json("CreateTable", &table.request).await;
    let mut omitted = Vec::new();
    for (settings, request) in &table.fallbacks {
        let Err(why) = result else { break };
        omitted.push(settings.as_str());
        result = database.node().call_json("CreateTable", request).await;
        if result.is_ok() {
            tracing::warn!(target: LOG_TARGET, "{place} is created without {}: {why}", omitted.join(", "));
        }
    }
    result
}

async fn create_trigger(client: &Client, request: &CreateTrigger) -> stator_client::Result<()> {
    let existing = client.execute(ListTriggers::new(&request.table_name)).await?.triggers;
    if existing.iter().all(|it| it.trigger_name != request.trigger_name) {
        client.execute(request.clone()).await?;
    }
    Ok(())
}

/// Loads the data files of a new table.
async fn fill(client: &Client, Table { name, data, .. }: &Table) -> Result<(), String> {
    client.wait_until_active(name).await.map_err(text)?;
    let table = client.describe_table().table_name(name).send().await.map_err(text)?.table;
    let table = client.with_stored_indexes(table).await.map_err(text)?;
    for file in data {
        let loaded = load(client, &table, file).await;
        for note in loaded.map_err(|why| format!("{}: {why}", file.display()))? {
            tracing::warn!(target: LOG_TARGET, "{}: {note}", file.display());
        }
    }
    Ok(())
}

/// Writes the items of a file, and returns the reader's notes.
async fn load(
    client: &Client,
    table: &TableDescription,
    file: &Path,
) -> Result<Vec<String>, String> {
    let (sender, mut receiver) = mpsc::channel(ITEMS_AT_ONCE);
    let (described, file) = (table.clone(), file.to_owned());
    let reader = spawn_blocking(move || read_items(&described, &file, &sender));
    let mut round = Vec::new();
    while receiver.recv_many(&mut round, ITEMS_AT_ONCE).await > 0 {
        // A batch cannot repeat a key. The later item wins.
        let distinct: HashMap<Key, WriteRequest> = round.drain(..).collect();
        let requests: Vec<_> = distinct.into_values().collect();
        if !client.write_all(&table.table_name, requests).await.map_err(text)?.is_empty() {
            return Err("the database accepts no more writes".to_owned());
        }
    }
    reader.await.map_err(text)?
}

fn read_items(
    table: &TableDescription,
    file: &Path,
    sender: &mpsc::Sender<(Key, WriteRequest)>,
) -> Result<Vec<String>, String> {
    let mut options = Options::default();
    options.table.clone_from(&table.table_name);
    options.from_dump = mark::find(file).map_err(text)? == Mark::Valid;
    let Some(source) = Source::open_with(File::open(file).map_err(text)?, None, options)? else {
        return Ok(vec!["the file is empty".to_owned()]);
    };
    source.read(&Columns::of_table(&table.key_schema, &table.global_indexes), &mut |record| {
        let write =
            prepare(table, &record).map_err(|why| format!("{record}: {}", why.message()))?;
        sender.blocking_send(write).map_err(text)
    })
}

/// Checks a change as the database does, so that an error can name its position.
fn prepare(table: &TableDescription, record: &Record) -> stator_model::Result<(Key, WriteRequest)> {
    let request = match &record.change {
        Change::Put(item) => WriteRequest::Put(EncodedItem::encode(item)),
        Change::Delete(key) => WriteRequest::Delete(key.clone()),
    };
    let key = request.prepare(&table.key_schema)?.key;
    if let WriteRequest::Put(item) = &request {
        for known in &table.global_indexes {
            known.index.key_of(&key, item)?;
        }
    }
    Ok((key, request))
}
