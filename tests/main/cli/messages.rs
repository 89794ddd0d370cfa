//! Exit codes and error messages.

use std::net::TcpListener;

use stator_test_support::process::{Database, directory, finish, program};

#[test]
fn invalid_endpoints_are_refused() {
    let unreachable = Database::at("http://127.0.0.1:1");
    let refused = unreachable.run(&["status", "--endpoints", "127.0.0.1"]).refused(2);
    assert!(refused.contains("HOST:PORT"), "{refused}");
    let refused = unreachable.run(&["status", "--endpoints", "ftp://x"]).refused(2);
    assert!(refused.contains("ftp://x"), "{refused}");
    let dir = directory();
    let mut misspelt = program(dir.path());
    misspelt.args(["table", "list"]).env("STATOR_ENDPOINT", "http://127.0.0.1:1");
    let refused = finish(misspelt, "").refused(2);
    assert!(refused.contains("perhaps STATOR_ENDPOINTS"), "{refused}");
}

#[test]
fn the_version_names_a_commit_of_this_repository() {
    let unreachable = Database::at("http://127.0.0.1:1");
    let version = unreachable.run(&["--version"]).ok();
    assert_eq!(version, format!("stator {}, made for tests\n", env!("VERSION_AND_COMMIT")));
    let version = format!("stator {}", env!("VERSION_AND_COMMIT"));
    // If the version has a commit, it is in this repository.
    if let Some((_, commit)) = version.trim_end().trim_end_matches(')').split_once('(') {
        let mut git = std::process::Command::new("git");
        git.args(["-C", env!("CARGO_MANIFEST_DIR"), "cat-file", "-e", commit]);
        assert!(git.status().expect("git").success(), "{version}");
    }
}

#[test]
fn an_invalid_setting_is_explained_in_one_line() {
    let unreachable = Database::at("http://127.0.0.1:1");
    for (line, parts) in [
        ("cluster --engine memory", &["--engine", "fjall or sled"][..]),
        ("serve --insecure=maybe", &["--insecure", "expected true or false"]),
        ("serve --insecure maybe", &["'maybe'"]),
        ("serve --memory 1GiB --memory 2GiB", &["--memory", "multiple times"]),
        ("serve --table-partitions -5", &["'-5' for '--table-partitions", "a whole number"]),
    ] {
        let message = unreachable.run(&line.split(' ').collect::<Vec<_>>()).refused(2);
        assert!(parts.iter().all(|part| message.contains(part)), "{line}: {message}");
        assert_eq!(message.lines().count(), 1, "{line}: {message}");
        assert!(!message.contains("-- -"), "{line}: {message}");
    }
}

/// Starts a server that answers health checks, so that it gets requests, and no other call.
pub(crate) fn silent_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    listener.set_nonblocking(true).expect("set");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    std::thread::spawn(move || {
        runtime.expect("a runtime").block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener).expect("a listener");
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(answer_health_checks(socket));
            }
        });
    });
    address
}

async fn answer_health_checks(socket: tokio::net::TcpStream) -> Result<(), h2::Error> {
    let (mut connection, mut held) = (h2::server::handshake(socket).await?, Vec::new());
    while let Some((request, mut respond)) = connection.accept().await.transpose()? {
        if request.uri().path().starts_with("/grpc.health") {
            respond.send_response(tonic::Status::unimplemented("").into_http(), true)?;
        }
        held.push((request, respond));
    }
    Ok(())
}

#[test]
fn an_uncertain_write_has_its_own_exit_code() {
    let database = Database::at(silent_server());
    let put = ["item", "put", "music", "--item", "{}", "--timeout", "1"];
    let message = database.run_when_available(&put).refused(4);
    assert!(
        message.contains("UncertainException") && message.contains("read the item"),
        "{message}"
    );
    let create = ["table", "create", "music", "--key", "artist:S", "--timeout", "1"];
    let message = database.run_when_available(&create).refused(4);
    assert!(message.contains("stator table describe music"), "{message}");
    assert!(!message.contains("read the item"), "{message}");
    assert!(database.run(&["--help"]).ok().contains("4 a write may have been applied"));
}

#[test]
fn all_tables_are_emptied_only_at_named_endpoints() {
    let dir = directory();
    let mut command = program(dir.path());
    command.args(["table", "truncate", "--all", "--yes"]).env("STATOR_ENDPOINTS", "");
    assert!(finish(command, "").refused(2).contains("--all needs --endpoints"));
}
