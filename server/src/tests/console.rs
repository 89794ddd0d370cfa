//! Tests of `console` that need a whole node.

use axum::extract::Request;
use stator_server_console::Console;
use stator_server_data::config::NodeConfig;
use stator_server_data::identity::Transport;
use stator_server_protocols::admin::Remote;

use crate::testing::new_table;

#[tokio::test]
async fn other_machines_use_data_only_with_the_flag() {
    for (insecure_console, expected) in
        [(false, [200, 403, 403, 403]), (true, [200, 200, 200, 303])]
    {
        let config = NodeConfig { insecure_console, ..NodeConfig::default() };
        let node = crate::Node::embedded(config, true).await.expect("a node in memory");
        node.wait_ready(std::time::Duration::from_secs(60)).await.expect("ready");
        node.call(&new_table("songs").into(), "test".into(), None).await.expect("created");
        let (sessions, snapshots, notices) = Default::default();
        let console = Console { entry: node.entry.clone(), sessions, snapshots, notices };
        let requests = [
            ("GET", "/tables/songs", ""),
            ("GET", "/tables/songs/items", ""),
            ("POST", "/sql", "statement=SELECT+*+FROM+songs"),
            ("POST", "/tables/songs/delete", "name=songs"),
        ];
        for ((method, path, body), status) in requests.into_iter().zip(expected) {
            let request = Request::builder().method(method).uri(path);
            let request = request.header("host", "10.0.0.1").header("origin", "http://10.0.0.1");
            let request = request.extension(Remote([10, 0, 0, 2].into(), Transport::Plain));
            let answer = console.respond(request.body(body.into()).expect("valid")).await;
            assert_eq!(answer.status().as_u16(), status, "{path}");
        }
        node.shutdown().await;
    }
}
