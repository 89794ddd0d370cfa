//! Tests of the client side of a lane. Each test plays the node's side by hand.

use stator_model::Answer;
use stator_model::api::{GetItem, GetItemAnswer, PutItem};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::lane::Call;

const LONG: Duration = Duration::from_secs(5);

/// The node's end of a lane.
struct End {
    stream: TcpStream,
    input: BytesMut,
}

impl End {
    async fn next(&mut self) -> Call {
        loop {
            if let Next::Frame(frame) = lane::next(&mut self.input) {
                return Call::read(frame).expect("a call");
            }
            assert!(
                self.stream.read_buf(&mut self.input).await.expect("bytes") > 0,
                "the client closed the connection"
            );
        }
    }

    async fn send(&mut self, put: impl FnOnce(&mut BytesMut)) {
        let mut out = BytesMut::new();
        put(&mut out);
        self.stream.write_all(&out).await.expect("written");
    }

    async fn answer(&mut self, number: u32) {
        let answer = Answer::GetItem(GetItemAnswer::default());
        self.send(|out| _ = lane::put_reply(out, number, false, Ok(answer))).await;
    }
}

async fn pair() -> (Lane, End) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let port = listener.local_addr().expect("bound").port();
    let node = async {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let mut hello = [0; HELLO.len()];
        stream.read_exact(&mut hello).await.expect("a greeting");
        stream.write_all(&hello).await.expect("written");
        End { stream, input: BytesMut::new() }
    };
    let (lane, end) = tokio::join!(Lane::open("127.0.0.1", port), node);
    (lane.expect("the lane opens"), end)
}

async fn get(lane: &Lane) -> Result<Kind, CallFailure> {
    let reply = lane.call(GetItem::default().into(), LONG, "the-id").await?;
    Ok(reply.expect("the request fits in a frame").kind)
}

#[tokio::test]
async fn answers_find_their_callers_in_any_order() {
    let (lane, mut end) = pair().await;
    let node = async {
        let (first, second) = (end.next().await, end.next().await);
        assert_eq!(&*first.name, b"the-id");
        end.answer(second.number).await;
        end.send(|out| lane::put_word(out, first.number, Kind::TooLarge)).await;
        end.answer(77).await;
    };
    let (first, second, ()) = tokio::join!(get(&lane), get(&lane), node);
    assert_eq!((first, second), (Ok(Kind::TooLarge), Ok(Kind::Answer)));
}

#[tokio::test]
async fn calls_without_an_answer_at_a_goodbye_were_not_processed() {
    let (lane, mut end) = pair().await;
    let node = async {
        let (first, _) = (end.next().await, end.next().await);
        end.answer(first.number).await;
        end.send(|out| lane::put_word(out, 0, Kind::Goodbye)).await;
    };
    let (first, second, ()) = tokio::join!(get(&lane), get(&lane), node);
    assert_eq!((first, second), (Ok(Kind::Answer), Err(CallFailure::Unsent)));
    assert_eq!(lane.pending_calls(), None, "the lane is closed");
    assert_eq!(get(&lane).await, Err(CallFailure::Unsent));
}

#[tokio::test]
async fn written_calls_are_uncertain_when_the_connection_breaks() {
    let (lane, mut end) = pair().await;
    let node = async {
        end.next().await;
        drop(end);
    };
    let (answer, ()) = tokio::join!(get(&lane), node);
    assert_eq!(answer, Err(CallFailure::Broken));
    assert_eq!(lane.pending_calls(), None, "the lane is closed");
}

#[tokio::test]
async fn a_silent_node_receives_a_ping_and_is_then_abandoned() {
    let (lane, mut end) = pair().await;
    let node = async {
        let call = end.next().await;
        let ping = end.next().await;
        assert_eq!(ping.operation.map(|it| it as i32), Some(0));
        end.send(|out| lane::put_word(out, ping.number, Kind::Pong)).await;
        // Delay the answer beyond `PING_TIMEOUT`, but keep answering pings. The lane must stay
        // open.
        let until = Instant::now() + PING_TIMEOUT + 2 * PING_AFTER;
        while Instant::now() < until {
            let ping = end.next().await;
            end.send(|out| lane::put_word(out, ping.number, Kind::Pong)).await;
        }
        end.answer(call.number).await;
        end
    };
    let (answer, mut end) = tokio::join!(get(&lane), node);
    assert_eq!(answer, Ok(Kind::Answer));
    let write = async {
        let started = Instant::now();
        let written = lane.call(PutItem::default().into(), LONG, "").await;
        (written, started.elapsed() >= PING_TIMEOUT)
    };
    let read = async {
        let read = get(&lane).await;
        (read, get(&lane).await)
    };
    let (write, read) = tokio::join!(write, read);
    assert_eq!(read, (Err(CallFailure::Silent), Err(CallFailure::Silent)), "the reads fail early");
    assert_eq!(write, (Err(CallFailure::Broken), true), "the node has more time for the write");
    assert_eq!(lane.pending_calls(), None, "the lane is closed");
    end.next().await;
}

#[tokio::test]
async fn a_dropped_lane_closes_its_connection() {
    let (lane, mut end) = pair().await;
    drop(lane);
    assert_eq!(end.stream.read(&mut [0]).await.ok(), Some(0));
}

#[tokio::test]
async fn a_server_without_the_greeting_has_no_lanes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let port = listener.local_addr().expect("bound").port();
    let node = async {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.expect("written");
    };
    let (lane, ()) = tokio::join!(Lane::open("127.0.0.1", port), node);
    assert!(lane.is_err());
}
