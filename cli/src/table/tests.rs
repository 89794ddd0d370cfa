use stator_model::schema::{KeyAttribute, KeySchema, TableStatus};

use super::delete::question;
use super::*;

/// Runs the prompt for deleting a table with `answer` as input. Returns the result and the printed
/// text.
fn confirm_with(is_terminal: bool, answer: &str) -> (Result<(), Failure>, String) {
    let partition = KeyAttribute { name: "artist".to_owned(), key_type: KeyType::S };
    let table = TableDescription {
        table_name: "music".to_owned(),
        table_id: 7,
        status: TableStatus::Active,
        key_schema: KeySchema::new(partition, None),
        partitions: 4,
        created_ms: 0,
        item_count: 61,
        size_bytes: 6100,
        deletion_protection: false,
        latest_stream: None,
        global_indexes: Vec::new(),
        replicas: Vec::new(),
    };
    let mut output = Vec::new();
    let result = question(&table).put(is_terminal, &mut answer.as_bytes(), &mut output);
    (result, String::from_utf8(output).expect("text"))
}

#[test]
fn deleting_a_table_asks_at_the_terminal() {
    for yes in ["y\n", "Y\n", "yes\n", " y \r\n", "y"] {
        let (result, output) = confirm_with(true, yes);
        assert!(result.is_ok(), "{yes:?}: {result:?}");
        assert_eq!(output, "Delete the table music and its 61 items? [y/N] ");
    }
    for no in ["n\n", "\n", "", "no\n", "yess\n", "music\n", "n\ny\n"] {
        let (result, output) = confirm_with(true, no);
        let failure = result.expect_err(no);
        assert_eq!((failure.code(), failure.to_string().as_str()), (1, ""), "{no:?}");
        assert!(output.ends_with("[y/N] nothing was deleted\n"), "{no:?}: {output}");
    }
}

#[test]
fn a_table_is_not_deleted_without_a_terminal() {
    let (result, output) = confirm_with(false, "y\n");
    let failure = result.expect_err("refused");
    assert_eq!(failure.code(), 2);
    assert!(failure.to_string().contains("add --yes"), "{failure}");
    assert_eq!(output, "", "no prompt is printed without a terminal");
}
