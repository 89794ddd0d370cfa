//! The statements between `BEGIN` and `COMMIT`.
//!
//! DynamoDB's transactions are single requests. So the statements wait here, and `COMMIT` sends
//! them together.
//!
//! # Invariants
//! - After an error inside a transaction, none of its statements runs.
//! - A `BEGIN` that is refused or skipped still opens a transaction, which has failed. Otherwise
//!   the next statements would run one by one.

use stator_model::partiql::Diagnosis;

/// The modes of `BEGIN` in other databases. A serializable transaction satisfies all levels.
const MODES: [&str; 11] = [
    "ISOLATION LEVEL SERIALIZABLE ",
    "ISOLATION LEVEL REPEATABLE READ ",
    "ISOLATION LEVEL READ COMMITTED ",
    "ISOLATION LEVEL READ UNCOMMITTED ",
    "READ WRITE ",
    "READ ONLY ",
    "NOT DEFERRABLE ",
    "DEFERRABLE ",
    "DEFERRED ",
    "IMMEDIATE ",
    "EXCLUSIVE ",
];
/// Words that may follow each control statement, and mean nothing.
const FILLERS: [&str; 3] = ["TRANSACTION ", "TRAN ", "WORK "];
/// No control statement has so many words.
const WORDS_MAX: usize = 16;

/// A statement that starts or ends a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Control {
    Begin {
        is_read_only: bool,
    },
    /// It looks like `BEGIN`, but is misspelt or has unknown words.
    InvalidBegin,
    Commit,
    Rollback,
}

impl Control {
    pub(super) fn of(statement: &str) -> Option<Self> {
        let words = statement.split(|it: char| it.is_whitespace() || it == ',');
        let mut words = words.filter(|it| !it.is_empty()).map(str::to_ascii_uppercase);
        let first = words.next()?;
        let rest: String = words.by_ref().take(WORDS_MAX).map(|word| word + " ").collect();
        let is_short = words.next().is_none();
        let has_only = |known: &[&str]| {
            let mut rest = rest.as_str();
            while let Some(after) =
                known.iter().chain(&FILLERS).find_map(|it| rest.strip_prefix(it))
            {
                rest = after;
            }
            is_short && rest.is_empty()
        };
        match first.as_str() {
            "BEGIN" | "START" if has_only(&MODES) => {
                Some(Self::Begin { is_read_only: rest.contains("READ ONLY") })
            }
            "COMMIT" | "END" => has_only(&["AND NO CHAIN "]).then_some(Self::Commit),
            "ROLLBACK" | "ABORT" => has_only(&["AND NO CHAIN "]).then_some(Self::Rollback),
            _ => {
                let meant = Diagnosis::of(&first).and_then(|it| it.first_keyword).unwrap_or(&first);
                let begins =
                    ["BEGIN", "START", "TRANSACTION"].iter().any(|it| meant.starts_with(it));
                begins.then_some(Self::InvalidBegin)
            }
        }
    }
}

/// A statement that waits for `COMMIT`.
pub(super) struct PendingStatement {
    pub(super) text: String,
    pub(super) table: String,
    pub(super) line: usize,
}

/// The state of a session's transaction.
#[derive(Default)]
pub(super) enum Transaction {
    #[default]
    None,
    Open {
        /// The line of `BEGIN`.
        line: usize,
        is_read_only: bool,
        statements: Vec<PendingStatement>,
    },
    /// It refuses all statements until it ends.
    Failed,
}

impl Transaction {
    pub(super) const fn is_none(&self) -> bool {
        matches!(self, Self::None)
    }

    /// Records a statement that has failed or did not run.
    pub(super) fn skip(&mut self, statement: &str) {
        // A missing semicolon makes a `BEGIN` a line of the statement before it.
        let mut lines = statement.lines().filter_map(Control::of);
        match Control::of(statement)
            .or_else(|| lines.find(|it| matches!(it, Control::Begin { .. })))
        {
            Some(Control::Begin { .. } | Control::InvalidBegin) => *self = Self::Failed,
            Some(Control::Commit | Control::Rollback) => *self = Self::None,
            None if self.is_none() => {}
            None => *self = Self::Failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_of_other_databases_are_recognized() {
        let begin = |is_read_only| Some(Control::Begin { is_read_only });
        for (statements, control) in [
            (
                "begin;BEGIN WORK;Begin\nTran;START TRANSACTION;BEGIN IMMEDIATE TRANSACTION",
                begin(false),
            ),
            ("BEGIN ISOLATION LEVEL REPEATABLE READ, READ WRITE", begin(false)),
            ("START TRANSACTION READ ONLY", begin(true)),
            (
                "BEGN;beign work;STRAT TRANSACTION;BEGIN:;BEGIN\nDELETE FROM t",
                Some(Control::InvalidBegin),
            ),
            ("commit;COMMIT WORK;END;END TRANSACTION;COMMIT AND NO CHAIN", Some(Control::Commit)),
            ("rollback;ROLLBACK WORK;ABORT", Some(Control::Rollback)),
            (
                "ROLLBACK TO a;COMMIT AND CHAIN;COMMIT\nDELETE FROM t;COMIT;SELECT start FROM t",
                None,
            ),
        ] {
            statements.split(';').for_each(|it| assert_eq!(Control::of(it), control, "{it}"));
        }
    }
}
