//! Handshakes that are slow, fail or never end.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use stator_machine::MachineFuture;
use stator_machine::net::TcpStream;
use stator_machine::socket::{Dialer, Handshake, Socket};
use stator_proto::access::Access;
use stator_proto::channel::Channel;
use stator_proto::v1::stator_client::StatorClient;

use super::*;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const NEVER: Option<Duration> = Some(Duration::from_secs(3600));
const AT_ONCE: Option<Duration> = Some(Duration::ZERO);

/// Handshakes that take these times, in turn. `None` fails.
struct Delays(Vec<Option<Duration>>, AtomicUsize);

impl Handshake for Delays {
    fn perform(&self, _: &str, stream: TcpStream) -> MachineFuture<io::Result<Socket>> {
        let delay = self.0[self.1.fetch_add(1, Ordering::Relaxed) % self.0.len()];
        Box::pin(async move {
            tokio::time::sleep(delay.ok_or(io::ErrorKind::ConnectionReset)?).await;
            Ok(stream.into())
        })
    }
}

fn access(delays: &[Option<Duration>]) -> Access {
    Access::new(Dialer::new(Delays(delays.to_vec(), AtomicUsize::new(0))), None)
}

fn delayed(endpoints: &str, delays: &[Option<Duration>]) -> GrpcTransport {
    let builder = GrpcTransport::builder().endpoint(endpoints).direct(false).lanes(false);
    builder.connect_timeout(CONNECT_TIMEOUT).build_with(access(delays)).unwrap()
}

#[tokio::test]
async fn a_slow_handshake_finishes_and_a_stuck_or_failed_one_is_passed_over() {
    let (one, two) = (Fake::start().await, Fake::start().await);
    let both = format!("{},{}", one.endpoint, two.endpoint);
    for (endpoints, delays) in [
        (&one.endpoint, &[Some(2 * CONNECT_TIMEOUT)][..]),
        (&one.endpoint, &[None, AT_ONCE]),
        (&both, &[NEVER, AT_ONCE]),
    ] {
        Client::new(delayed(endpoints, delays)).execute(put("a")).await.unwrap();
        assert_eq!(one.take_calls().len() + two.take_calls().len(), 1);
        delayed(endpoints, delays).describe_cluster_within(Duration::from_secs(60)).await.unwrap();
    }
}

#[tokio::test]
async fn a_write_without_a_connection_is_not_uncertain() {
    let node = Fake::start().await;
    let transport = delayed(&node.endpoint, &[NEVER]);
    for time in [CONNECT_TIMEOUT / 10, CONNECT_TIMEOUT * 2] {
        let client = Client::builder(transport.clone()).timeout(time).build();
        let (typed, statement, transaction) = tokio::join!(
            client.execute(put("a")),
            transport.execute_statement(Default::default(), time),
            transport.execute_transaction(Default::default(), time),
        );
        for error in
            [typed.unwrap_err(), statement.unwrap_err().into(), transaction.unwrap_err().into()]
        {
            assert!(error.is_unreachable() && !error.is_uncertain(), "{error}");
        }
    }
}

#[tokio::test]
async fn a_connection_that_was_closed_while_idle_costs_no_request() {
    let (node, listener) = (Fake::start().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let transport = delayed(&listener.local_addr().unwrap().to_string(), &[AT_ONCE]);
    for _ in 0..2 {
        let mut accepted = None;
        let relay = async {
            let near = accepted.insert(listener.accept().await?.0);
            let mut far = tokio::net::TcpStream::connect(&node.endpoint["http://".len()..]).await?;
            tokio::io::copy_bidirectional(near, &mut far).await
        };
        tokio::select! {
            answer = call(&transport, put("a")) => drop(answer.unwrap()),
            ended = relay => panic!("{ended:?}"),
        }
        let mut near = accepted.unwrap();
        tokio::io::AsyncWriteExt::shutdown(&mut near).await.unwrap();
        let _ = near.read_to_end(&mut Vec::new()).await;
    }
}

/// Nodes and regions use such channels.
#[tokio::test]
async fn a_channel_that_connects_by_itself_reports_its_timeout_as_unsent() {
    let endpoint: tonic::transport::Endpoint = Fake::start().await.endpoint.parse().unwrap();
    let channel =
        Channel::connect_lazy_with(endpoint.connect_timeout(CONNECT_TIMEOUT), &access(&[NEVER]));
    let status =
        StatorClient::new(channel).put_item(v1::PutItemRequest::default()).await.unwrap_err();
    assert!(stator_proto::status::never_served(&status), "{status:?}");
}
