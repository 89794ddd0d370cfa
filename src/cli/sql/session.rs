//! Runs statements one after another, and prints their items.
//!
//! DynamoDB's transactions are single requests. So the statements after `BEGIN` wait here, and
//! `COMMIT` sends them together.

use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use stator_client::{Item, ModelError};
use stator_model::EncodedItem;
use stator_model::partiql::{Statement, TransactStatement};
use stator_model::policy::Resource;
use stator_proto::v1::{ExecuteStatementRequest, ExecuteTransactionRequest, StatementResponse};

use super::Sql;
use super::script::Script;
use crate::cli::endpoints::Connection;
use crate::cli::item::show;
use crate::cli::output::{Failure, Format, counted, note, print, print_items};
use crate::cli::{keys, table};

/// The shell stops a read once it has printed so many items.
const SHELL_ITEMS: usize = 100;

pub(super) struct Session<'a> {
    connection: &'a Connection,
    options: &'a Sql,
    is_shell: bool,
    /// The statements since `BEGIN`.
    transaction: Option<Vec<String>>,
    /// The rest of a read that the shell has stopped.
    unfinished: Option<ExecuteStatementRequest>,
}

impl<'a> Session<'a> {
    pub(super) const fn new(connection: &'a Connection, options: &'a Sql, is_shell: bool) -> Self {
        Self { connection, options, is_shell, transaction: None, unfinished: None }
    }

    pub(super) const fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Runs the statements of a text, up to the first one that fails.
    pub(super) async fn run_all(&mut self, text: &str) -> Result<(), Failure> {
        for statement in Script::split(text).statements {
            self.run(statement).await?;
        }
        Ok(())
    }

    async fn run(&mut self, statement: String) -> Result<(), Failure> {
        let words: Vec<_> = statement.split_whitespace().take(3).map(str::to_uppercase).collect();
        match (words.join(" ").trim_end_matches(" TRANSACTION"), &mut self.transaction) {
            ("BEGIN" | "START", open) => match open {
                Some(_) => {
                    return Err(Failure::usage(
                        "a transaction is open: end it with COMMIT or ROLLBACK",
                    ));
                }
                None => *open = Some(Vec::new()),
            },
            ("COMMIT" | "ROLLBACK", None) => {
                return Err(Failure::usage("no transaction is open: start one with BEGIN"));
            }
            ("ROLLBACK", open) => *open = None,
            ("COMMIT", open) => {
                let statements = open.take().unwrap_or_default();
                return self.commit(statements).await;
            }
            (_, Some(statements)) => {
                TransactStatement::parse(&statement, &[])
                    .map_err(|it| self.connection.failure(it))?;
                statements.push(statement);
                if self.is_shell {
                    note(format_args!("statement {} runs at COMMIT", statements.len()));
                }
            }
            (_, None) => {
                let parsed = Statement::parse(&statement, &[]).map_err(|it| self.failure(it))?;
                let is_read = parsed.is_read();
                let request = ExecuteStatementRequest {
                    consistent_read: is_read
                        && !self.options.eventual
                        && !self.reads_global_index(&parsed).await,
                    limit: (is_read && self.is_shell).then_some(SHELL_ITEMS as u32),
                    next_token: None,
                    statement,
                };
                return self.execute(request).await;
            }
        }
        Ok(())
    }

    /// Continues the read that the shell has stopped.
    pub(super) async fn more(&mut self) -> Result<(), Failure> {
        let request = self.unfinished.take();
        self.execute(request.ok_or_else(|| Failure::usage("there are no more items"))?).await
    }

    async fn reads_global_index(&self, statement: &Statement) -> bool {
        let Resource::Index(table, index) = statement.need().resource else { return false };
        let described = table::describe(self.connection, table).await;
        !described.is_ok_and(|table| table.key_schema.local_index(index).is_some())
    }

    async fn execute(&mut self, mut request: ExecuteStatementRequest) -> Result<(), Failure> {
        let parsed = Statement::parse(&request.statement, &[]).map_err(|it| self.failure(it))?;
        let (mut count, mut took, mut held) = (0, Duration::ZERO, Vec::new());
        self.unfinished = None;
        loop {
            let begun = Instant::now();
            let page = self
                .connection
                .transport
                .execute_statement(request.clone(), self.connection.timeout);
            let page = page.await.map_err(|error| self.failure(error))?;
            took += begun.elapsed();
            request.next_token.clone_from(&page.next_token);
            count += page.items.len();
            held.extend(self.items_of(page)?);
            let is_last = request.next_token.is_none() || self.is_shell && count >= SHELL_ITEMS;
            // Short pages share one table.
            if is_last || held.len() >= SHELL_ITEMS {
                self.print(&std::mem::take(&mut held), parsed.table_name()).await?;
            }
            if is_last {
                break;
            }
        }
        self.report(if parsed.is_read() { counted(count, "item") } else { "done".into() }, took);
        if request.next_token.is_some() {
            note("There may be more items: \\more shows them.");
            self.unfinished = Some(request);
        }
        Ok(())
    }

    async fn commit(&self, statements: Vec<String>) -> Result<(), Failure> {
        let (begun, count) = (Instant::now(), statements.len());
        if let Some(first) = statements.first() {
            let table = Statement::parse(first, &[]).map(|it| it.table_name().to_owned());
            let request = ExecuteTransactionRequest { statements, client_request_token: None };
            let answer =
                self.connection.transport.execute_transaction(request, self.connection.timeout);
            let items = self.items_of(answer.await.map_err(|error| self.failure(error))?)?;
            self.print(&items, &table.unwrap_or_default()).await?;
        }
        self.report(format!("committed {}", counted(count, "statement")), begun.elapsed());
        Ok(())
    }

    fn items_of(&self, answer: StatementResponse) -> Result<Vec<Item>, Failure> {
        let items = answer.items.into_iter().map(|item| EncodedItem::from_bytes(item).decode());
        items.collect::<Result<_, _>>().map_err(|error| self.failure(error))
    }

    async fn print(&self, items: &[Item], table: &str) -> Result<(), Failure> {
        let Sql { dialect, output, .. } = *self.options;
        match output.format(if io::stdout().is_terminal() { Format::Table } else { Format::Json }) {
            Format::Table if !items.is_empty() => {
                print_items(items, &keys::names(self.connection, table).await)
            }
            Format::Text => {
                items.iter().try_for_each(|it| show(it, dialect, output).and_then(|()| print("")))
            }
            _ => items.iter().try_for_each(|item| print(dialect.json(item))),
        }
    }

    fn report(&self, what: impl std::fmt::Display, took: Duration) {
        if self.is_shell || self.options.timing {
            note(format_args!("{what} in {:.1} ms", took.as_secs_f64() * 1000.0));
        }
    }

    /// The failure of a cancelled transaction names each statement that is to blame.
    fn failure(&self, error: ModelError) -> Failure {
        let reasons = (1..).zip(error.cancellation_reasons());
        let reasons = reasons.filter(|(_, reason)| !reason.message.is_empty());
        let reasons: Vec<_> =
            reasons.map(|(at, it)| format!("statement {at}: {}", it.message)).collect();
        reasons.iter().fold(self.connection.failure(error), |failure, reason| failure.and(reason))
    }
}
