//! `stator sql`: runs statements of PartiQL from an argument, from standard input, or in a shell.
//!
//! `script` splits a text into statements, `session` runs them, and `shell` reads them from a
//! terminal, with the help of `completion`. `transaction` keeps them between `BEGIN` and `COMMIT`.

mod completion;
mod script;
mod session;
mod shell;
mod transaction;

use std::io::{self, IsTerminal as _};

use self::session::Session;
use super::endpoints::Endpoints;
use super::json_argument::read_all;
use super::output::{Failure, Output};
use super::values::Dialect;

/// Run statements of PartiQL; without any, start a shell
///
/// Semicolons separate statements. Those between BEGIN and COMMIT are one transaction. Items are
/// printed as a table on a terminal, and else as JSON.
#[derive(Debug, clap::Args)]
pub(crate) struct Sql {
    /// The statements [default: standard input, or a shell if that is a terminal]
    statements: Option<String>,

    /// Use eventually consistent reads, which may miss the latest writes; this is the default for
    /// global indexes
    #[arg(long)]
    eventual: bool,

    /// Use strongly consistent reads, also for a global index
    #[arg(long, conflicts_with = "eventual")]
    consistent: bool,

    /// Print how long each statement takes, as the shell does
    #[arg(long)]
    timing: bool,

    #[command(flatten)]
    dialect: Dialect,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

pub(crate) async fn run(sql: Sql) -> Result<(), Failure> {
    let connection = sql.endpoints.connect()?;
    let text = match &sql.statements {
        Some(text) => text.clone(),
        None if io::stdin().is_terminal() => return shell::run(&connection, &sql).await,
        None => {
            let bytes = read_all(io::stdin().lock()).map_err(|error| error.to_string());
            let text = bytes.and_then(stator_server::text::decode);
            text.map_err(|why| Failure::usage(format!("cannot read standard input: {why}")))?
        }
    };
    let mut session = Session::new(&connection, &sql, false);
    session.run_all(&text).await?;
    session.finish()
}
