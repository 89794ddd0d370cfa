//! A cluster is lost under load, and a new one is filled from the store alone.

use std::sync::mpsc;

use futures::TryFutureExt as _;
use hyper::service::{Service as _, service_fn};
use rustix::process::Signal;
use stator::{KeyType, Since};
use stator_test_support::process::{Database, Running, directory, eventually, signal, texts};

use super::*;

const ACCOUNTS: i64 = 8;
const TABLES: [&str; 2] = ["checking", "savings"];

/// Runs an S3 server with the bucket `backups`. Returns the URL of a store in it, and a channel
/// with the paths of the objects that are read.
pub(super) async fn bucket(root: &Path) -> (String, mpsc::Receiver<String>) {
    std::fs::create_dir(root.join("backups")).expect("a bucket");
    let mut service =
        s3s::service::S3ServiceBuilder::new(s3s_fs::FileSystem::new(root).expect("opens"));
    service.set_auth(s3s::auth::SimpleAuth::from_single("dummy", "dummy"));
    let service = service.build().into_shared();
    let (root, (read, reads)) = (root.to_owned(), mpsc::channel());
    // The server stores an object, and then fails to store its metadata if the key has more than
    // 160 bytes.
    let service = service_fn(move |request: hyper::Request<_>| {
        if request.method() == "GET" {
            drop(read.send(request.uri().path().to_owned()));
        }
        let file = (request.method() == "PUT").then(|| root.join(&request.uri().path()[1..]));
        service.call(request).map_ok(move |mut answer| {
            if answer.status() == 500 && file.is_some_and(|file| file.exists()) {
                answer = hyper::Response::default();
                answer.headers_mut().insert("etag", 0.into());
            }
            answer
        })
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("s3://backups/a/b?endpoint=http://{}", listener.local_addr().expect("bound"));
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let socket = hyper_util::rt::TokioIo::new(socket);
            tokio::spawn(
                hyper::server::conn::http1::Builder::new()
                    .serve_connection(socket, service.clone()),
            );
        }
    });
    (url, reads)
}

pub(super) async fn start(dir: &Path, store: &str) -> (Running, Database, Client) {
    let arguments = ["--base-port", "0", "--no-restart", "--backup-store", store];
    let mut command = crate::cluster::cluster(dir, &arguments);
    command.env("STATOR_BACKUP_INTERVAL", "1s").env("AWS_EC2_METADATA_DISABLED", "true");
    command.env("AWS_ACCESS_KEY_ID", "dummy").env("AWS_SECRET_ACCESS_KEY", "dummy");
    let supervisor = Running::start(command);
    let endpoints = texts(&supervisor.ready["endpoints"]);
    let client = Client::connect(endpoints.clone()).expect("connects");
    (supervisor, Database::at(endpoints.join(",")), client)
}

pub(super) fn run(database: &Database, command: &str) -> String {
    database.run(&command.split(' ').collect::<Vec<_>>()).ok()
}

/// Moves one unit from a checking account to a savings account, and both count the transfer.
async fn transfer(client: &Client, number: i64) -> stator::Result<()> {
    let change = |table, id: i64, amount: i64| {
        let update = client.update_item().table_name(table).key("id", id % ACCOUNTS);
        update.update_expression("ADD balance :a").expression_attribute_values(":a", amount)
    };
    let both = client.transact_write_items().update(change(TABLES[0], number, -1));
    both.update(change(TABLES[1], number / 3, 1)).send().await.map(drop)
}

async fn total(client: &Client, table: &str) -> i64 {
    items(client, table).await.iter().map(|item| number(item, "balance")).sum()
}

async fn lose_and_restore(store: &str) {
    let dir = directory();
    let (mut supervisor, database, client) = start(dir.path(), store).await;
    run(&database, "table create checking --key id:N --stream KEYS_ONLY --wait");
    run(&database, "table create savings --key id:N --global-index rich=balance:N --wait");
    run(&database, "table ttl checking --by ends");
    for table in TABLES {
        run(&database, &format!("table update {table} --recovery 3"));
    }
    let notes = client.create_table().table_name("notes").partition_key("id", KeyType::N);
    notes.partitions(1).send().await.expect("created");
    client.wait_until_active("notes").await.expect("active");
    client.put_item().table_name("notes").item("id", 1).send().await.expect("written");
    run(&database, "backup create notes");

    let mut load = tokio::task::JoinSet::new();
    for first in 0..4 {
        let client = client.clone();
        load.spawn(async move {
            for number in (first..).step_by(5) {
                drop(transfer(&client, number).await);
            }
        });
    }
    // Several tables come back at one moment, even if the store does not have it yet.
    tokio::time::sleep(Duration::from_millis(300)).await;
    run(&database, "restore checking savings --to now --as old-c,old-s");
    let moved = total(&client, "old-s").await;
    assert!(moved > 0 && moved == -total(&client, "old-c").await);
    assert!(run(&database, "status --check").contains("recovery of 2 tables"));

    for pid in supervisor.ready["pids"].as_array().expect("a list") {
        signal(pid.as_u64().expect("a number"), Signal::KILL);
    }
    supervisor.kill();
    load.shutdown().await;
    drop(dir);

    let dir = directory();
    let (_supervisor, database, client) = start(dir.path(), store).await;
    let restored = database.run(&["restore", "--all", "--from", store]);
    assert!(restored.err.contains("access keys"), "{restored:?}");
    assert_eq!(restored.ok().lines().count(), 3);
    let saved = total(&client, "savings").await;
    assert!(saved >= moved && saved == -total(&client, "checking").await, "{saved} of {moved}");
    assert_eq!(items(&client, "notes").await.len(), 1);
    let accounts = items(&client, "savings").await.len();
    let indexed = || {
        database.run(&["scan", "savings", "--index", "rich", "--count"]).json()["count"] == accounts
    };
    assert!(eventually(indexed));
    let expiry = client.describe_time_to_live().table_name("checking").send().await;
    assert_eq!(expiry.expect("described").attribute_name.as_deref(), Some("ends"));
    client.follow("checking", Since::Now).await.expect("it has a stream");
    let recovery = client.describe_continuous_backups().table_name("savings").send().await;
    assert_eq!(recovery.expect("described").recovery_days, Some(3));
    assert_eq!(run(&database, "restore --all"), "", "all tables exist");
    assert!(
        database.run(&["restore", "--all", "--from", "/etc"]).refused(1).contains("--backup-store")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_cluster_comes_back_from_a_folder() {
    lose_and_restore(directory().path().to_str().expect("a text")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_cluster_comes_back_from_a_bucket() {
    let root = directory();
    lose_and_restore(&bucket(root.path()).await.0).await;
}
