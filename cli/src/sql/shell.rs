//! Reads statements and commands from a terminal.

use std::path::PathBuf;

use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Editor};
use tokio::task::block_in_place;

use super::Sql;
use super::completion::Completion;
use super::script::Script;
use super::session::{Session, interruptible};
use super::transaction::Transaction;
use crate::endpoints::Connection;
use crate::output::{Failure, note, print};
use crate::table;

/// The file in the home directory. Only its owner can read it.
const HISTORY_FILE: &str = ".stator_history";
const HISTORY_MAX: usize = 1000;
const UNFINISHED: &str = "the last input has no semicolon at its end, so it did not run";
const HELP: &str = "\
End a statement with a semicolon. Tab completes keywords, tables and attributes.
  SELECT * FROM music WHERE artist = 'Acme';
  INSERT INTO music VALUE {'artist': 'Acme', 'song': 'Home'};
  UPDATE music SET plays = 1 WHERE artist = 'Acme' AND song = 'Home';
  DELETE FROM music WHERE artist = 'Acme' AND song = 'Home';
  BEGIN; ... COMMIT;   run the statements between them as one transaction; ROLLBACK drops them
  \\d [TABLE]           list the tables, or describe one
  \\more                continue the last SELECT
  \\q                   quit, as does Ctrl-D";

pub(super) async fn run(connection: &Connection, options: &Sql) -> Result<(), Failure> {
    let broken =
        |error: ReadlineError| Failure::refused(format!("cannot use the terminal: {error}"));
    let config = Config::builder().completion_type(CompletionType::List);
    let config = config.max_history_size(HISTORY_MAX).map_err(broken)?.build();
    let mut editor = Editor::<_, FileHistory>::with_config(config).map_err(broken)?;
    // The shell also works without a history.
    let history: Option<PathBuf> = std::env::home_dir().map(|home| home.join(HISTORY_FILE));
    let _ = history.as_ref().map(|file| editor.load_history(file));
    note(format_args!("PartiQL on {}. Type help for help.", connection.endpoints.join(", ")));
    let mut session = Session::new(connection, options, true);
    // The lines of a statement that has no semicolon yet.
    let mut text = String::new();
    loop {
        let prompt = match session.transaction {
            _ if !text.is_empty() => "   ...> ",
            Transaction::None => "stator> ",
            Transaction::Open { .. } => "stator*> ",
            Transaction::Failed => "stator!> ",
        };
        editor.set_helper(Some(Completion { connection, earlier_lines: text.clone() }));
        let line = match block_in_place(|| editor.readline(prompt)) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => {
                let complete = Script::new(&text).filter(|it| it.has_semicolon);
                complete.for_each(|it| session.transaction.skip(&it.text));
                text.clear();
                continue;
            }
            Err(ReadlineError::Eof) if text.is_empty() => return session.finish(),
            Err(ReadlineError::Eof) => return Err(Failure::usage(UNFINISHED)),
            Err(error) => return Err(broken(error)),
        };
        let command = command(&line).filter(|words| text.is_empty() || *words == ["\\q"]);
        if matches!(command.as_deref(), Some(["\\q" | "quit" | "exit"])) {
            if !text.is_empty() {
                note(UNFINISHED);
            }
            return session.finish();
        }
        text.push_str(&line);
        if command.is_none() && Script::new(&text).is_open() {
            text.push('\n');
            continue;
        }
        let _ = editor.add_history_entry(&text);
        let _ = history.as_ref().map(|file| editor.append_history(file));
        let result = match command {
            Some(words) => {
                let result =
                    interruptible(run_command(&words, &mut session, connection, options)).await;
                result.map_err(|failure| session.abandon(failure, Script::new(&text)))
            }
            None => session.run_all(&text).await,
        };
        if let Err(failure) = result {
            failure.report();
        }
        text.clear();
    }
}

async fn run_command(
    words: &[&str],
    session: &mut Session<'_>,
    connection: &Connection,
    options: &Sql,
) -> Result<(), Failure> {
    match words {
        ["\\d" | "\\dt"] => table::names(connection).await?.iter().try_for_each(print),
        ["\\d", name] => {
            table::print_description(connection, name.trim_matches('"'), options.output).await
        }
        ["\\more"] => session.more().await,
        ["help" | "\\?" | "\\h" | "\\help"] => print(HELP),
        _ => Err(Failure::usage(format!("unknown command {}", words.join(" "))).and(HELP)),
    }
}

/// The words of a line that is for the shell itself. It needs no semicolon.
fn command(text: &str) -> Option<Vec<&str>> {
    let text = text.trim().trim_end_matches(';');
    let is_command = text.starts_with('\\') || ["help", "quit", "exit"].contains(&text);
    (is_command && !text.contains('\n')).then(|| text.split_whitespace().collect())
}
