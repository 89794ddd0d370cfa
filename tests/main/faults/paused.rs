//! A node is paused while some callers cancel their requests. Other callers on the same connection only wait longer.

use std::time::Duration;

use futures::future::join_all;
use rustix::process::Signal;
use stator::{Client, GrpcTransport, KeyType};

use stator_test_support::process::{Node, PATIENCE, signal};

/// The number of cancelled requests, their callers, and their timeout. `h2` would close the connection after 4,000 to
/// 5,500.
const CANCELLED_REQUESTS: usize = 8000;
const CANCELLING_CALLERS: usize = 50;
const SHORT_TIMEOUT: Duration = Duration::from_millis(5);

async fn put(client: &Client, id: String, timeout: Duration) -> Result<(), stator::Error> {
    let put = client.put_item().table_name("music").item("id", id);
    put.timeout(timeout).send().await.map(drop)
}

#[test]
fn cancelled_requests_do_not_end_those_of_other_callers() {
    let node = Node::start();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let transport = GrpcTransport::builder().endpoint(node.database.endpoints());
        // Requests on lanes do not share an HTTP/2 connection.
        let client = Client::new(transport.lanes(false).build().expect("an endpoint"));
        let create = client.create_table().table_name("music").partition_key("id", KeyType::S);
        create.send().await.expect("created");
        client.wait_until_active("music").await.expect("active");

        signal(node.process.pid(), Signal::STOP);
        let long_timeout_puts = |name: &'static str| {
            let client = &client;
            join_all((0..4).map(move |n| put(client, format!("{name} {n}"), PATIENCE)))
        };
        let short_timeout_puts = join_all((0..CANCELLING_CALLERS).map(|caller| {
            let client = &client;
            async move {
                for _ in 0..CANCELLED_REQUESTS / CANCELLING_CALLERS {
                    let result = put(client, format!("impatient {caller}"), SHORT_TIMEOUT).await;
                    result.expect_err("the node is paused");
                }
            }
        }));
        let later = async {
            short_timeout_puts.await;
            let continued = async { signal(node.process.pid(), Signal::CONT) };
            tokio::join!(long_timeout_puts("late"), continued).0
        };
        let (early, late) = tokio::join!(long_timeout_puts("early"), later);
        for written in early.into_iter().chain(late) {
            written.expect("requests with a long timeout succeed");
        }
    });
}
