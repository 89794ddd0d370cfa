//! Asks the questions in an archive's `questions.txt` again, and compares the answers.
//!
//! The recorded questions are shell commands with `curl` and `jq`, which the tests must not need.
//! So [`ask`] repeats each by its name. An answer may have more fields than the recorded one.

use std::fs;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use stator_test_support::cluster::Cluster;
use stator_test_support::process::Database;
use stator_test_support::wait::{PATIENCE, Wait};

use super::data::{call, contains, dump, post};

/// Waits for each recorded answer, because splits and graphs continue after the start.
pub(super) fn assert_answers(cluster: &Cluster) {
    let dir = cluster.dir.path();
    if !dir.join("answers").exists() {
        return;
    }
    for line in fs::read_to_string(dir.join("questions.txt")).expect("questions").lines() {
        let (name, command) = line.split_once('|').expect("a name and a command");
        let released = fs::read_to_string(dir.join("answers").join(name)).expect("an answer");
        let released: Value = released.lines().map(parse).collect();
        let mut answer = Value::Null;
        let is_same = Wait::at_most(3 * PATIENCE).every_ms(250).eventually(|| {
            answer = ask(&cluster.database, name, command).into();
            contains(&answer, &released)
        });
        assert!(is_same, "{line}\n{answer}\n{released}");
    }
}

/// A line that is not JSON becomes a string.
fn parse(line: &str) -> Value {
    serde_json::from_str(line).unwrap_or_else(|_| line.into())
}

fn list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

/// Returns the lines of an answer. `command` distinguishes questions that have the same name.
fn ask(database: &Database, name: &str, command: &str) -> Vec<Value> {
    let run = |line: &str| {
        let flags = ["--output", "json", "--timeout", "60"];
        database.run(&line.split(' ').chain(flags).collect::<Vec<_>>()).lines()
    };
    let field = |line: &str, name: &str| run(line).iter().map(|it| it[name].clone()).collect();
    let search = |line: &str| -> Vec<Value> { field(&format!("search products {line}"), "item") };
    let partitions = |tables: &[&str]| {
        tables.iter().flat_map(|it| field(&format!("table splits {it}"), "partitions")).collect()
    };
    let describe = |table| call("DescribeTable", &json!({"TableName": table}))["Table"].take();
    match name {
        "music-tags" => run("table tags music"),
        "blobs-splits" => run("table splits blobs"),
        "schedule" => run("backup schedule blobs"),
        "emptied-index" => run("query emptied 1 --index by-n"),
        "nodes" => run("status"),
        "placement" => {
            ["music", "blobs", "sessions"].map(|it| run(&format!("table placement {it}"))).concat()
        }
        "partitions" if command.contains("--index") => {
            partitions(&["music", "brief", "music --index by-label"])
        }
        "partitions" => partitions(&["blobs", "music"]),
        "near" if command.contains("--like") => {
            [1, 30, 32, 2999].map(|id| search(&format!("near --like {id} --top 3"))).concat()
        }
        "near" => search("near --vector [1,2,3,4,5,6] --top 5"),
        "filtered" => {
            search(r#"near --vector [9,8,7,6,5,4] --top 5 --condition price=:p --values {":p":31}"#)
        }
        "in-shop" => search(r#"in-shop --like 5 --top 3 --condition shop=:s --values {":s":"s1"}"#),
        "indexes" => list(&describe("products")["VectorIndexes"]),
        "triggers" => {
            let all = list(&run("trigger list orders")[0]);
            all.into_iter().filter(|it| it["trigger"] != "kinesis").collect()
        }
        "kinesis" => {
            let table = json!({"TableName": "orders"});
            let answer = call("DescribeKinesisStreamingDestination", &table);
            list(&answer["KinesisDataStreamDestinations"])
        }
        "policy" => {
            let arn = &describe("music")["TableArn"];
            let mut answer = call("GetResourcePolicy", &json!({"ResourceArn": arn}));
            answer["Policy"] = parse(answer["Policy"].as_str().unwrap_or_default());
            vec![answer]
        }
        "music-shards" | "brief-shards" => {
            let arn = &describe(name.trim_end_matches("-shards"))["LatestStreamArn"];
            let answer =
                post("DynamoDBStreams_20120810.DescribeStream", &json!({"StreamArn": arn}));
            let shards = list(&answer["StreamDescription"]["Shards"]);
            shards.iter().map(|it| json!([it["ShardId"], it["ParentShardId"]])).collect()
        }
        "order" => {
            let mut changes = run("changes music --limit 32");
            let key = |it: &Value| {
                ["artist", "song"].map(|name| it["keys"][name].as_str().map(str::to_owned))
            };
            changes.sort_by_key(key);
            let of_keys = changes.chunk_by(|one, other| key(one) == key(other));
            of_keys.map(|all| all.iter().map(|it| it["event"].clone()).collect()).collect()
        }
        "pages" => {
            let text: String = dump(database, "pages").into_iter().map(|it| it + "\n").collect();
            let digits = Sha256::digest(text).into_iter().map(|byte| format!("{byte:02x}"));
            vec![format!("{}  -", digits.collect::<Vec<_>>().concat()).into()]
        }
        "two" => {
            let dump = database.run(&["dump", "music", "--database", "two_eu-west-1"]).ok();
            let mut lines: Vec<_> = dump.lines().collect();
            lines.sort_unstable();
            lines.into_iter().map(parse).collect()
        }
        _ => panic!("the question {name} is missing here: {command}"),
    }
}
