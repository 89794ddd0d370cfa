//! Reads statements and commands from a terminal.

use std::path::PathBuf;

use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Editor};
use tokio::task::block_in_place;

use super::Sql;
use super::completion::Completion;
use super::session::Session;
use crate::cli::endpoints::Connection;
use crate::cli::output::{Failure, note, print};
use crate::cli::table;

/// The file in the home directory. Only its owner can read it.
const HISTORY_FILE: &str = ".stator_history";
const HISTORY_MAX: usize = 1000;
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
    let config = Config::builder().completion_type(CompletionType::List).auto_add_history(true);
    let config = config.max_history_size(HISTORY_MAX).map_err(broken)?.build();
    let mut editor = Editor::<_, FileHistory>::with_config(config).map_err(broken)?;
    editor.set_helper(Some(Completion(connection)));
    // The shell also works without a history.
    let history: Option<PathBuf> = std::env::home_dir().map(|home| home.join(HISTORY_FILE));
    let _ = history.as_ref().map(|file| editor.load_history(file));
    note(format_args!("PartiQL on {}. Type help for help.", connection.endpoints.join(", ")));
    let mut session = Session::new(connection, options, true);
    loop {
        let prompt = if session.is_in_transaction() { "stator*> " } else { "stator> " };
        let text = match block_in_place(|| editor.readline(prompt)) {
            Ok(text) => text,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(broken(error)),
        };
        let _ = history.as_ref().map(|file| editor.append_history(file));
        let done = async {
            match command(&text).as_deref() {
                None => session.run_all(&text).await,
                Some(["\\d"]) => table::names(connection).await?.iter().try_for_each(print),
                Some(["\\d", name]) => {
                    table::print_description(connection, name.trim_matches('"'), options.output)
                        .await
                }
                Some(["\\more"]) => session.more().await,
                Some(_) => print(HELP),
            }
        };
        if matches!(command(&text).as_deref(), Some(["\\q" | "quit" | "exit"])) {
            break;
        }
        let result = tokio::select! {
            result = done => result,
            _ = tokio::signal::ctrl_c() => Err(Failure::uncertain("interrupted: a write may have been applied")),
        };
        if let Err(failure) = result {
            failure.report();
        }
    }
    if session.is_in_transaction() {
        note("The open transaction was dropped.");
    }
    Ok(())
}

/// The words of a line that is for the shell itself. It needs no semicolon.
pub(super) fn command(text: &str) -> Option<Vec<&str>> {
    let text = text.trim().trim_end_matches(';');
    let is_command = text.starts_with('\\') || ["help", "quit", "exit"].contains(&text);
    is_command.then(|| text.split_whitespace().collect())
}
