//! `stator transact`: runs a transaction that is written in DynamoDB's JSON.

mod input;

use serde_json::Value;
use stator_client::api::{GetItem, TransactAction, TransactGetItems, TransactWriteItems};
use stator_client::{CancellationCode, CancellationReason, EncodedItem, Error, ErrorKind};
use stator_proto::json::item_to_dynamodb_json;

use self::input::{Input, Work};
use super::endpoints::{Connection, Endpoints};
use super::output::{Failure, Format, Output, print, print_fields};

/// Write or read up to 100 items in one transaction
///
/// The JSON is what the AWS CLI takes for transact-write-items or transact-get-items: the list of
/// --transact-items, or the object of --cli-input-json. Items are read and printed as DynamoDB's
/// JSON. A write prints nothing. A read prints one line for each item, or null if it does not exist.
#[derive(Debug, clap::Args)]
#[command(after_help = r#"Example:
  stator transact '[{"Put": {"TableName": "users", "Item": {"id": {"N": "1"}}}},
                    {"Delete": {"TableName": "invitations", "Key": {"id": {"N": "1"}}}}]'"#)]
pub(crate) struct Transact {
    /// Actions or reads: as text, as @FILE to read a file, or as - to read standard input
    #[arg(value_name = "JSON|@FILE|-")]
    transaction: String,
    /// Apply the transaction only once, however often it is run with this token within ten minutes
    /// [default: its ClientRequestToken, or a random one]
    #[arg(long, value_name = "TEXT")]
    token: Option<String>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

pub(crate) async fn run(transact: Transact) -> Result<(), Failure> {
    // The AWS CLI names files in this way.
    let file = transact.transaction.strip_prefix("file://").map(|path| format!("@{path}"));
    let input = Input::read(&file.unwrap_or(transact.transaction))?;
    let connection = transact.endpoints.connect()?;
    match (input.work, transact.token.or(input.token)) {
        (Work::Write(actions), token) => write(&connection, actions, token).await,
        (Work::Read(gets), None) => read(&connection, gets, transact.output).await,
        (Work::Read(_), Some(_)) => {
            Err(Failure::usage("a transaction that only reads cannot have a token"))
        }
    }
}

async fn write(
    connection: &Connection,
    actions: Vec<TransactAction>,
    token: Option<String>,
) -> Result<(), Failure> {
    let titles: Vec<_> = actions.iter().map(title).collect();
    // The command chooses the token, so that it can print it.
    let token = token.unwrap_or_else(stator_cli_base::random_token);
    let request = TransactWriteItems::new(actions).with_client_request_token(&token);
    match connection.client.execute(request).await {
        Ok(_) => Ok(()),
        Err(error) if error.is_uncertain() => Err(Failure::uncertain(error).and(&format!(
            "The transaction may have been applied, or may be applied yet. Within ten minutes, \
             repeat it safely with --token {token}"
        ))),
        Err(error) => Err(failure(connection, error, &titles).await),
    }
}

async fn read(connection: &Connection, gets: Vec<GetItem>, output: Output) -> Result<(), Failure> {
    let titles: Vec<_> = gets.iter().map(|get| ("Get", get.table_name.clone())).collect();
    let answer = connection.client.execute(TransactGetItems::new(gets)).await;
    let items = match answer {
        Ok(answer) => answer.items,
        Err(error) => return Err(failure(connection, error, &titles).await),
    };
    for (number, (item, (kind, table))) in (1..).zip(items.iter().zip(&titles)) {
        let item = item.as_ref().map(to_json).transpose().map_err(Failure::refused)?;
        match item {
            item if output.json(Format::Json) => print(item.unwrap_or(Value::Null))?,
            Some(item) => {
                print(format_args!("{number}. {kind} in {table}:"))
                    .and_then(|()| print_fields(&item))?;
            }
            None => {
                print(format_args!("{number}. {kind} in {table}: there is no item with this key"))?;
            }
        }
    }
    Ok(())
}

fn to_json(item: &EncodedItem) -> stator_model::Result<Value> {
    Ok(item_to_dynamodb_json(&item.decode()?))
}

/// The name of an action in its JSON, and its table.
type Title = (&'static str, String);

fn title(action: &TransactAction) -> Title {
    let kind = match action {
        TransactAction::Put(_) => "Put",
        TransactAction::Update(_) => "Update",
        TransactAction::Delete(_) => "Delete",
        _ => "ConditionCheck",
    };
    (kind, action.table_name().to_owned())
}

/// Converts the error of a transaction that was certainly not applied.
async fn failure(connection: &Connection, error: Error, titles: &[Title]) -> Failure {
    match error.kind() {
        ErrorKind::TransactionCanceled => cancellation(&error, titles),
        ErrorKind::IdempotentParameterMismatch => {
            Failure::refused(error).and("Use a new token for each transaction.")
        }
        // The usual advice about expressions names flags that this command does not have.
        ErrorKind::Validation => Failure::refused(error),
        _ => connection.failure_in(error, titles.iter().map(|(_, table)| table.as_str())).await,
    }
}

/// Lists the actions that have cancelled a transaction, each with its reason.
fn cancellation(error: &Error, titles: &[Title]) -> Failure {
    let mut failure = Failure::refused(format_args!(
        "{}: the transaction was cancelled, and has changed nothing",
        error.kind().name()
    ));
    let reasons = (1..).zip(error.cancellation_reasons().iter().zip(titles));
    for (number, (reason, (kind, table))) in
        reasons.filter(|it| it.1.0.code != CancellationCode::None)
    {
        let (code, message) = (reason.code, &reason.message);
        failure = failure.and(&format!("  action {number}, {kind} in {table}: {code}: {message}"));
        if let Some(Ok(item)) = reason.item.as_ref().map(to_json) {
            failure = failure.and(&format!("    The existing item: {item}"));
        }
    }
    let is_conflict = |it: &CancellationReason| it.code == CancellationCode::TransactionConflict;
    if error.cancellation_reasons().iter().any(is_conflict) {
        return failure.and("Another transaction has kept an item locked: run the command again.");
    }
    failure
}
