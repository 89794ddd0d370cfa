//! `stator sql`, tables for people, and the short forms of keys.

use serde_json::json;

use super::{music, put};

#[test]
fn statements_and_transactions_run_from_an_argument_and_from_input() {
    let node = music();
    let database = &node.database;
    let insert =
        |song: &str| format!("INSERT INTO music VALUE {{'artist': 'A;B', 'song': '{song}'}};");
    let songs = || database.run(&["sql", "SELECT song FROM music WHERE artist = 'A;B'"]).lines();
    let script = format!(
        "\u{feff}-- it's a comment\r\n{}\r\nbegin;\r\n{}{}\r\nCOMMIT",
        insert("a"),
        insert("b"),
        insert("c")
    );
    assert_eq!(database.run_with(&["sql"], &script).ok(), "");
    assert_eq!(songs(), ["a", "b", "c"].map(|song| json!({"song": song})));

    let error =
        database.run(&["sql", &format!("BEGIN; {}{} COMMIT", insert("d"), insert("a"))]).refused(1);
    assert!(
        error.contains("TransactionCanceledException") && error.contains("statement 2: "),
        "{error}"
    );
    database.run(&["sql", &format!("BEGIN; {} ROLLBACK TRANSACTION", insert("d"))]).ok();
    assert!(
        database.run(&["sql", &format!("BEGIN; {}", insert("d"))]).refused(2).contains("no COMMIT")
    );
    assert!(
        database
            .run(&["sql", &format!("SELEC; {}", insert("d"))])
            .refused(1)
            .contains("ValidationException")
    );
    assert_eq!(songs().len(), 3);

    database.run(&["table", "update", "music", "--add-index", "by-song=song:S", "--wait"]).ok();
    let timed =
        database.run(&["sql", "--timing", r#"SELECT * FROM music."by-song" WHERE song = 'b'"#]);
    assert!(timed.err.starts_with("1 item in ") && timed.out.contains("A;B"), "{}", timed.err);
    let get = |song| format!("SELECT * FROM music WHERE artist = 'A;B' AND song = '{song}';");
    let read =
        database.run(&["sql", &format!("BEGIN; {}{} COMMIT", get("none"), get("c"))]).lines();
    assert_eq!(read, [json!({}), json!({"artist": "A;B", "song": "c"})]);
}

#[test]
fn keys_are_given_by_their_values_and_items_are_shown_as_tables() {
    let node = music();
    let run = |line: &str| node.database.run(&line.split(' ').collect::<Vec<_>>());
    put(&node.database, &json!({"artist": "Acme", "song": "Home", "album": "a\nb"}));
    put(&node.database, &json!({"artist": "Acme", "song": "7", "year": 1971}));
    assert_eq!(run("item get music Acme 7").json()["year"], 1971);
    assert_eq!(run("query music Acme Home").lines().len(), 1);
    let table = "\
┌────────┬──────┬───────┬──────┐
│ artist ┆ song ┆ album ┆ year │
╞════════╪══════╪═══════╪══════╡
│ Acme   ┆ 7    ┆       ┆ 1971 │
│ Acme   ┆ Home ┆ a\\nb  ┆      │
└────────┴──────┴───────┴──────┘
";
    assert_eq!(run("-o table query music Acme").ok(), table);
    assert_eq!(node.database.run(&["sql", "SELECT * FROM music", "-o", "table"]).ok(), table);
    assert!(run("item get music Acme").refused(2).contains("artist and song"));
    assert!(run("query music --key-condition artist='Acme'").refused(1).contains("stator sql"));

    run("table create levels --key id:N,at:B --wait").ok();
    run("item update levels -1.5 AQ==").ok();
    assert_eq!(run("query levels -1.5").json(), json!({"id": -1.5, "at": "AQ=="}));
    assert!(run("item delete levels x AQ==").refused(2).contains("id:N"));
    assert!(run("table list -o table").ok().contains("│ levels ┆ ACTIVE ┆ id:N"));
    assert!(run("node list -o table").ok().contains("│ NODE ┆ ENDPOINT"));
}

#[test]
fn each_command_has_a_manual_page() {
    let database = stator_test_support::process::Database::at("unused:1");
    database.run(&["manual", "pages"]).ok();
    let page = std::fs::read_to_string(database.dir().join("pages/stator-table-create.1"));
    assert!(page.expect("a page").contains("Create a table"));
}
