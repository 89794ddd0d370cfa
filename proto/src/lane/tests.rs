use stator_model::api::{GetItem, GetItemAnswer, PutItem};
use stator_model::error::ErrorKind;
use stator_model::{AttributeValue, EncodedItem, Item};

use super::*;
use crate::operation::{decode_answer, decode_request};

fn item(bytes: usize) -> EncodedItem {
    let item = Item::from([("k".to_owned(), AttributeValue::from("x".repeat(bytes)))]);
    EncodedItem::encode(&item)
}

fn put(bytes: usize) -> Request {
    PutItem { table_name: "t".to_owned(), item: item(bytes), ..PutItem::default() }.into()
}

fn frame(input: &mut BytesMut) -> Bytes {
    match next(input) {
        Next::Frame(frame) => frame,
        other => panic!("no frame: {other:?}"),
    }
}

#[test]
fn calls_survive_a_round_trip() {
    let mut out = BytesMut::new();
    assert_eq!(put_call(&mut out, 7, 250, "who", put(100)), Ok(true));
    put_ping(&mut out, 8);
    let whole = out.clone();
    let call = Call::read(frame(&mut out)).expect("it is a call");
    assert_eq!((call.number, call.left_ms, &*call.name), (7, 250, &b"who"[..]));
    assert_eq!(call.operation, Some(Operation::PutItem));
    assert_eq!(decode_request(Operation::PutItem, call.request), Ok(put(100)));
    let ping = Call::read(frame(&mut out)).expect("it is a call");
    assert_eq!((ping.number, ping.operation), (8, Some(Operation::Unspecified)));
    assert_eq!(next(&mut out), Next::Part(LENGTH));
    for end in 0..whole.len() {
        assert!(fuzz_read(&whole[..end]).len() < 2);
    }
}

#[test]
fn large_messages_use_grpc() {
    let mut out = BytesMut::from(&b"before"[..]);
    assert_eq!(put_call(&mut out, 1, 1, "", put(FRAME_BYTES_MAX)), Ok(false));
    assert_eq!(&*out, b"before", "the buffer is unchanged");
    out.clear();
    let answer = GetItemAnswer { item: Some(item(FRAME_BYTES_MAX)) };
    put_reply(&mut out, 1, false, Ok(Answer::GetItem(answer)));
    let reply = Reply::read(frame(&mut out)).expect("it is an answer");
    assert_eq!((reply.number, reply.kind), (1, Kind::TooLarge));
    let mut input = BytesMut::from(&u32::MAX.to_le_bytes()[..]);
    assert_eq!(next(&mut input), Next::Broken);
}

#[test]
fn answers_and_errors_survive_a_round_trip() {
    let mut out = BytesMut::new();
    let answer = Answer::GetItem(GetItemAnswer { item: Some(item(10)) });
    put_reply(&mut out, 1, true, Ok(answer.clone()));
    put_reply(&mut out, 2, false, Err(Error::new(ErrorKind::Throttling, "no room")));
    let reply = Reply::read(frame(&mut out)).expect("it is an answer");
    assert!(reply.forwarded);
    assert_eq!(decode_answer(Operation::GetItem, reply.message), Ok(answer));
    let reply = Reply::read(frame(&mut out)).expect("it is an answer");
    assert_eq!((reply.kind, reply.forwarded), (Kind::Error, false));
    let detail = ErrorDetail::decode(reply.message).expect("it is a detail");
    assert_eq!(crate::error::from_detail(&detail).kind(), ErrorKind::Throttling);
}

#[test]
fn lanes_only_accept_requests_with_short_answers() {
    let short = PutItem::default();
    let long = PutItem { return_values: ReturnValues::AllOld, ..PutItem::default() };
    assert!(takes(&short.into()) && takes(&GetItem::default().into()));
    assert!(!takes(&long.into()));
}

#[test]
fn a_receive_buffer_is_filled_before_a_new_one_is_allocated() {
    let mut input = BytesMut::new();
    make_room(&mut input, 4, 1000);
    input.put_bytes(1, 500);
    let (frame, start) = (input.split_to(499), input.as_ptr());
    make_room(&mut input, 4, 1000);
    assert_eq!(input.as_ptr(), start);
    make_room(&mut input, 2000, 1000);
    assert!(input.capacity() - input.len() >= 2000);
    assert_eq!((&input[..], frame.len()), (&[1][..], 499));
}
