//! Golden scripts for the whole program: requests and commands, with their answers.
//!
//! [`stator_test_support::golden`] describes the format. Each script is a test with its own
//! directory and server. To add one, write its commands, list it below, and record the answers:
//!
//! ```text
//! UPDATE_GOLDEN=1 cargo test --test main golden::commands::items
//! ```
//!
//! Tests with concurrency, faults of nodes, timing, bulk data or the Rust client belong in Rust.
//!
//! | command | meaning |
//! |---|---|
//! | `start serve`, `start cluster`, `start local` | replaces the server; flags may follow |
//! | `$ LINE` | runs a line of bash, in which `stator` calls the server |
//! | `PutItem JSON` | calls this or any other operation of DynamoDB, with the text as its body |
//! | `POST /PATH JSON` | calls the admin port; so do `GET` and `DELETE` |
//! | `given COMMAND` | runs a command that must succeed, and shows nothing |
//! | `await TABLE` | waits until the table and its global indexes are active |
//! | `header NAME: VALUE` | adds a header to the block's further requests |
//! | `let NAME = TEXT` | defines `$NAME` for later commands |
//! | `let NAME = 3 times TEXT` | repeats the text, in which `{n}` counts from 0; drops a final comma |
//! | `eventually` | as a block's first line, repeats it until it has the expected output |
//! | `on each node` | as a block's first line, runs it on all nodes, whose outputs must be equal |
//!
//! Write the output of an `eventually` block yourself: an update cannot know what to wait for.
//!
//! A request or a line of bash may end with `=> PATH...`, which shows only these parts of its JSON.
//! A path looks like `Items.0.id` or `Items.*.id`. `NAME=PATH` stores the part as `$NAME` instead.
//!
//! The output shows stored and repeated values as `$NAME`. So it does with `$DIR`, the server's
//! `$ENDPOINT`, and the address `$UNREACHABLE`, which commands call while no server runs. `!` starts
//! a line of standard error, and `¶` ends a line that is empty or ends with a space.

mod output;
mod sandbox;
mod script;
mod variables;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/main/golden");

fn script_path(topic: &str, name: &str) -> PathBuf {
    Path::new(FOLDER).join(topic).join(name).with_extension("txt")
}

/// Declares a test for each script `TOPIC/NAME.txt`.
macro_rules! scripts {
    ($($topic:ident { $($name:ident,)* })*) => {
        $(mod $topic {
            $(#[test]
            fn $name() {
                super::script::check(&super::script_path(stringify!($topic), stringify!($name)));
            })*
        })*

        fn listed_scripts() -> BTreeSet<PathBuf> {
            BTreeSet::from([$($(script_path(stringify!($topic), stringify!($name)),)*)*])
        }
    };
}

scripts! {
    commands {
        expiry,
        hints,
        indexes,
        invalid_arguments,
        items,
        no_server,
        queries,
        search,
        short_keys,
        sql,
        tables,
        transact,
        verify,
    }
    dynamodb {
        backups,
        capacity,
        index_keys,
        items,
        legacy,
        search,
        statement_batches,
        statements,
        streams,
        tags_and_settings,
    }
    errors {
        expressions,
        json,
        new_tables,
        parameters,
        replicas,
        streams,
        tags,
        values,
    }
    files {
        csv,
        dump_names,
        dumps,
        exports,
        folders,
        formats,
        losses,
        other_programs,
    }
    local {
        extensions,
        fault_warnings,
        imports,
        reset,
    }
    transactions {
        capacity,
        constraints,
        effects,
        indexes,
        invalid_actions,
        invalid_statements,
        reasons,
        statements,
        tokens,
    }
}

fn scripts_below(path: &Path) -> BTreeSet<PathBuf> {
    if path.is_dir() {
        let entries = fs::read_dir(path).expect("a folder");
        return entries.flat_map(|entry| scripts_below(&entry.expect("an entry").path())).collect();
    }
    let is_script = path.extension().is_some_and(|extension| extension == "txt");
    BTreeSet::from_iter(is_script.then(|| path.to_owned()))
}

#[test]
fn every_script_has_a_test() {
    let unlisted = &scripts_below(Path::new(FOLDER)) - &listed_scripts();
    assert!(unlisted.is_empty(), "add these scripts to {FOLDER}/mod.rs: {unlisted:#?}");
}
