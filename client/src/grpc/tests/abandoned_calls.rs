//! Tests that abandoned calls do not affect other calls on the same connection.

use futures::future::join_all;

use super::*;
use stator_test_support::relay::{Relay, Way};

/// The number of calls that each round abandons.
const CONCURRENT_CALLS: usize = 150;
/// Enough rounds to exceed 1024 late answers, after which h2 closes a connection by default.
const ROUNDS: usize = 10;

#[tokio::test]
async fn late_answers_to_abandoned_calls_do_not_affect_other_calls() {
    let node = Fake::start().await;
    let at = node.endpoint.strip_prefix("http://").unwrap().parse().unwrap();
    let (there, back) = (Way::default(), Way::default());
    let relay = Relay::start(tokio::sync::watch::channel(Some(at)).1, there, back.clone());
    let builder = GrpcTransport::builder().endpoint(relay.address.to_string());
    let transport = builder.direct(false).lanes(false).build().unwrap();
    // The first write waits for a probe.
    call(&transport, put("a")).await.unwrap();
    node.take_calls();

    back.hold();
    for _ in 0..ROUNDS {
        let calls = join_all((0..CONCURRENT_CALLS).map(|_| call(&transport, get("a", true))));
        let mut count = 0;
        let served = until(|| {
            count += node.take_calls().len();
            count == CONCURRENT_CALLS
        });
        tokio::select! {
            _ = calls => panic!("the relay delays the answers"),
            () = served => {}
        }
    }
    let write = call(&transport, put("b"));
    let served = async {
        until(|| !node.take_calls().is_empty()).await;
        back.release();
    };
    let (written, ()) = tokio::join!(write, served);
    written.expect("the connection is still open");
}
