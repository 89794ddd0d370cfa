//! The shell of `stator sql`, in a terminal that `script` of util-linux provides.

use serde_json::json;
use stator_test_support::process::{CommandResult, Database, finish, program_at};

use super::{music, put};

/// Types lines into a terminal of 60 columns. `+` stands for an `INSERT` of a new item.
fn type_in(database: &Database, lines: &str) -> CommandResult {
    let mut command = program_at("script", database.dir());
    command.args(["-qec", r#"stty cols 60 rows 20; exec "$PROGRAM" sql"#, "/dev/null"]);
    command.env("PROGRAM", env!("CARGO_BIN_EXE_stator")).env("HOME", database.dir());
    command.envs([
        ("STATOR_ENDPOINTS", database.endpoints()),
        ("TERM", "dumb"),
        ("SHELL", "/bin/sh"),
    ]);
    let typed = lines.char_indices().map(|(at, letter)| match letter {
        '+' => format!("INSERT INTO music VALUE {{'artist': 'a', 'song': '{at}'}};"),
        other => other.to_string(),
    });
    finish(command, &typed.collect::<String>())
}

#[test]
fn a_transaction_with_an_error_applies_nothing() {
    let node = music();
    let database = &node.database;
    let count = || database.run(&["scan", "music", "--count"]).json()["count"].clone();
    for start in [
        "BEGIN;\n+\nUPDATE music SET n = 1 WERE song = 'b';",
        "BEGIN;\n+\nBEGIN;",
        "BEGIN;\n+\nROLLBACK TO a;",
        "BEGIN;\n+\n\\unknown",
        "BEGIN READ ONLY;",
        "BEGIN\n+",
        "BEGN;",
        "SELECT * FROM music\nBEGIN;",
        "SELECT * FROM music\nBEGIN\n+",
        "SELEC; BEGIN;",
        "\\d music; BEGIN;",
    ] {
        let shown = type_in(database, &format!("{start}\n+\nCOMMIT;\n\\q\n")).ok();
        assert!(shown.contains("nothing was applied") && shown.contains("stator!> "), "{shown}");
        assert_eq!(count(), 0, "{shown}");
    }
    for unfinished in ["BEGIN;\n+\n\\q\n", "BEGIN;\n+\n\u{4}", "+ DELETE\n\u{4}"] {
        let ended = type_in(database, unfinished);
        assert!(ended.code == Some(2) && ended.out.contains("did not run"), "{ended:?}");
    }
    let shown = type_in(database, "BEGIN; + SELEC; COMMIT;\nbegin work;\n+\n+\nEND;\n\\q\n").ok();
    assert!(shown.contains("committed 2 statements"), "{shown}");
    assert_eq!(count(), 2);
}

#[test]
fn wide_items_fit_the_terminal_and_statements_span_lines() {
    let node = music();
    put(
        &node.database,
        &json!({"artist": "a", "song": "b", "text": "la ".repeat(40), "year": 1971}),
    );
    let lines = "SELECT *\nFROM music;\nSELECT song, year FROM music;\nSELECT 'a\n\\q\n";
    let shown = type_in(&node.database, lines).ok();
    for part in ["   ...> ", "│ year   ┆ 1971", "│ song ┆ year │", "did not run"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    let mut rows = shown.lines().filter(|line| line.starts_with('│'));
    assert!(rows.all(|row| row.chars().count() <= 60), "{shown}");
}
