//! `stator search`, and vector indexes in the other commands.

use serde_json::{Value, json};
use stator_test_support::process::{CommandResult, Node};

use super::{music, put};

const INDEX: &str = "near=v:2,EUCLIDEAN,filter=plays:N";
const REASON: &str = "the attribute v has the length 1, expected 2";

fn run(node: &Node, line: &str) -> CommandResult {
    node.database.run(&Vec::from_iter(line.split(' ')))
}

/// Starts a node whose index has three of five songs.
fn indexed() -> Node {
    let node = music();
    let vectors = [json!([0, 0]), json!([3, 4]), json!([9, 12]), json!([1])];
    for (plays, (song, v)) in ["a", "b", "c", "short"].into_iter().zip(vectors).enumerate() {
        put(&node.database, &json!({ "artist": "x", "song": song, "plays": plays, "v": v }));
    }
    put(&node.database, &json!({ "artist": "x", "song": "bare" }));
    let output =
        run(&node, &format!("table update music --add-vector-index {INDEX} --wait -o json")).json();
    assert_eq!(output["vector_indexes"], json!([INDEX]));
    let skipped = json!([{ "index": "near", "count": 1, "reason": REASON }]);
    assert_eq!(output["skipped_items"], skipped);
    node
}

#[test]
fn a_search_starts_from_a_vector_or_from_an_item() {
    let node = indexed();
    let search = |flags: &str| run(&node, &format!("search music near {flags}"));
    let found = |flags: &str| -> Value {
        search(flags).lines().iter().map(|it| json!([it["item"]["song"], it["score"]])).collect()
    };
    assert_eq!(found("--vector [0,0]"), json!([["a", 0.0], ["b", 5.0], ["c", 15.0]]));
    assert_eq!(found("--like x c --top 2"), json!([["c", 0.0], ["b", 10.0]]));
    assert_eq!(found(r#"--like x a --condition plays>:n --values {":n":1}"#), json!([["c", 15.0]]));
    std::fs::write(node.database.dir().join("v.json"), "\u{feff}[3,\r\n4]\r\n").expect("written");
    let best = search("--vector @v.json --top 1 --projection v").json();
    assert_eq!(best["item"], json!({ "v": [3, 4] }));
    let table = search("--like x a -o table").ok();
    assert!(table.contains("(score)") && table.contains("15"), "{table}");

    for (flags, code, part) in [
        ("--vector [1]", 1, "dimension 1 does not match"),
        ("--vector [1,1e39]", 2, "invalid element [1]"),
        ("--like x", 2, "artist and song"),
        ("--like x z", 1, "no item has this key"),
        ("--like x bare", 1, "has no vector"),
    ] {
        let error = search(flags).refused(code);
        assert!(error.contains(part), "{flags}: {error}");
    }
}

#[test]
fn a_vector_index_is_verified_and_removed() {
    let node = indexed();
    let compared = run(&node, "admin verify-index music near -o json").json();
    let expected =
        json!({ "items": 3, "entries": 3, "wrong": 0, "skipped": 1, "skip_reason": REASON });
    assert_eq!(compared, expected);
    for command in ["admin verify-index music near", "table describe music"] {
        let text = run(&node, command).ok();
        assert!(text.contains(&format!("1 item skipped, because {REASON}\n")), "{text}");
    }
    let replicas = run(&node, "admin verify music").ok();
    assert!(replicas.ends_with("5 partitions, all equal\n"), "{replicas}");
    assert!(run(&node, "query music x --index near").refused(1).contains("stator search"));

    let remove = "table update music --remove-vector-index near --wait -o json";
    assert_eq!(run(&node, remove).json()["vector_indexes"], Value::Null);
    assert!(run(&node, remove).refused(1).contains("no vector index near"));
}
