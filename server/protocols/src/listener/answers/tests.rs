use http_body::Body as _;

use super::*;
use crate::listener::budget;
use crate::listener::connections::ConnectionLimits;

fn global() -> Arc<AnswerBudget> {
    AnswerBudget::new(8 * LARGEST, Arc::new(Metrics::new(1, 0)))
}

#[test]
fn a_connection_has_a_share_and_all_have_a_bound() {
    let global = global();
    let connections: Vec<_> = (0..9).map(|_| ConnectionAnswers::of_connection(&global)).collect();
    let greedy = &connections[0];
    let first = greedy.take(LARGEST).expect("enough space");
    let second = greedy.take(LARGEST).expect("a quarter is two of the largest");
    assert!(greedy.take(SMALL + 1).is_none() && greedy.take(usize::MAX).is_none());
    assert!(greedy.take(SMALL).is_some(), "small ones are not counted");
    let others: Vec<_> = connections[1..].iter().filter_map(|own| own.take(LARGEST)).collect();
    assert_eq!(others.len(), 6, "all together have no more than eight");
    drop(first);
    assert!(connections[8].take(LARGEST).is_some());
    drop((second, others));
    assert_eq!(global.held.load(Ordering::Relaxed), 0);
    assert!(connections.iter().all(|own| own.held.load(Ordering::Relaxed) == 0));
    assert!(global.metrics.encode().contains("stator_waiting_answers_bytes 0"));
}

#[test]
fn writes_are_answered_up_to_twice_the_share() {
    let global = global();
    let own = ConnectionAnswers::of_connection(&global);
    let mut held: Vec<_> = (0..4).map(|_| own.take_over_limit(LARGEST)).collect();
    assert!(!own.is_far_over_share() && own.take(SMALL + 1).is_none());
    held.push(own.take_over_limit(SMALL + 1));
    assert!(own.is_far_over_share());
    held.pop();
    assert!(!own.is_far_over_share());
}

/// Creates `N` connections that are registered with `global`, so that its sweep can close them.
fn conns<const N: usize>(global: &Arc<AnswerBudget>) -> [Arc<ConnectionState>; N] {
    let read = budget::RequestBudget::new(0, global.metrics.clone());
    let limits = ConnectionLimits::new(N, read, global.clone());
    [(); N].map(|()| limits.enter([127, 0, 0, 1].into()))
}

#[test]
fn clients_that_read_nothing_are_closed_when_space_is_short() {
    let global = global();
    let conns = conns::<3>(&global);
    let cut = || conns.iter().map(|conn| conn.is_cut()).collect::<Vec<_>>();
    let mut held: Vec<_> = conns[..2]
        .iter()
        .flat_map(|conn| [(); 2].map(|()| conn.answers.take(LARGEST).expect("enough space")))
        .collect();
    let late = global.now_ms() + 2 * u64::try_from(STALL_TIME.as_millis()).expect("short");
    global.sweep_at(late);
    assert_eq!(cut(), [false; 3], "there is enough space");
    held.push(conns[2].answers.take(LARGEST).expect("enough space"));
    global.sweep_at(global.now_ms());
    assert_eq!(cut(), [false; 3], "the clients had no time to read");
    for conn in &conns[1..] {
        conn.answers.progress_ms.store(late, Ordering::Relaxed);
    }
    global.sweep_at(late);
    assert_eq!(cut(), [true, false, false]);
}

#[test]
fn unfinished_pages_do_not_count_as_short_space() {
    let global = global();
    let conns = conns::<5>(&global);
    let _unread = conns[0].answers.take(2 * SMALL).expect("enough space");
    let pages: Vec<_> = conns[1..]
        .iter()
        .map(|conn| conn.answers.reserve(LARGEST / 4 * 5).expect("enough space"))
        .collect();
    let late = || global.now_ms() + 2 * u64::try_from(STALL_TIME.as_millis()).expect("short");
    global.sweep_at(late());
    assert!(!conns[0].is_cut(), "space reserved for unfinished pages does not count");
    let _pages: Vec<_> = pages
        .into_iter()
        .map(|page| page.complete(LARGEST / 4 * 5).expect("the reserved space is enough"))
        .collect();
    assert_eq!(global.reserved.load(Ordering::Relaxed), 0);
    global.sweep_at(late());
    assert!(conns.iter().all(|conn| conn.is_cut()), "complete pages count");
}

/// A budget that was created several `STALL_TIME`s ago.
fn old_budget() -> Arc<AnswerBudget> {
    let mut global = global();
    Arc::get_mut(&mut global).expect("it is new").begun -= 4 * STALL_TIME;
    global
}

/// Whether a client that has read nothing for a long time counts as stuck.
fn is_stuck_after_long_idle(own: &ConnectionAnswers) -> bool {
    own.progress_ms.store(0, Ordering::Relaxed);
    own.is_stuck()
}

/// A body that is complete at once.
struct AtOnce(Option<Bytes>);

impl http_body::Body for AtOnce {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(self.0.take().map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_none()
    }
}

#[test]
fn an_answer_frees_its_space_piece_by_piece() {
    let own = ConnectionAnswers::of_connection(&old_budget());
    let (one, other) = (2 * PIECE + 5, PIECE);
    let outgoing = Arc::new(Outgoing::default());
    for bytes in [one, other, SMALL] {
        outgoing.add(own.take(bytes).expect("enough space"));
    }
    // Encoding adds some bytes.
    let bytes: Bytes = (0..one + other + SMALL + 15).map(|n| n.to_le_bytes()[0]).collect();
    let mut response = Response::new(Body::new(AtOnce(Some(bytes.clone()))));
    response.extensions_mut().insert(outgoing);
    let mut body = counted(response).into_body();
    let mut pieces = Vec::new();
    let mut cx = Context::from_waker(std::task::Waker::noop());
    while let Poll::Ready(Some(frame)) = Pin::new(&mut body).poll_frame(&mut cx) {
        pieces.push(frame.expect("bytes").into_data().expect("no trailers"));
        assert_eq!(body.is_end_stream(), pieces.len() == 4);
    }
    assert_eq!(pieces.concat(), bytes, "all of them, in order");
    assert_eq!(own.held.load(Ordering::Relaxed), one + other);
    for left in [2 * PIECE + 5, PIECE + 5, 5, 0] {
        assert!(is_stuck_after_long_idle(&own), "nothing was read since");
        drop(pieces.remove(0));
        assert!(!own.is_stuck(), "a piece was just read");
        assert_eq!(own.held.load(Ordering::Relaxed), left);
    }
    assert!(!is_stuck_after_long_idle(&own), "nothing is left to read");
}

#[test]
fn space_that_the_node_uses_is_not_slow_reading() {
    let own = ConnectionAnswers::of_connection(&old_budget());
    let request = own.take_request(2 * SMALL).expect("enough space");
    let outgoing = Outgoing::stream(Vec::new(), Some(request));
    assert!(is_stuck_after_long_idle(&own), "the client has not asked for a page");
    outgoing.set_unread(false);
    let page = own.reserve(LARGEST / 2).expect("enough space");
    assert!(!is_stuck_after_long_idle(&own), "the page is not complete");
    let page = page.complete(3 * SMALL).expect("less than that");
    assert!(!own.is_stuck(), "the page is new");
    assert!(is_stuck_after_long_idle(&own));
    outgoing.set_unread(true);
    drop(page);
    assert!(!own.is_stuck() && is_stuck_after_long_idle(&own), "the next one is not asked for");
    drop(outgoing);
    assert!(!is_stuck_after_long_idle(&own));
    assert_eq!(own.held.load(Ordering::Relaxed), 0);
}

#[test]
fn a_reservation_gets_the_size_of_the_answer() {
    let global = global();
    let own = ConnectionAnswers::of_connection(&global);
    let holds = || [&own.held, &own.unread].map(|count| count.load(Ordering::Relaxed));
    let reserved = || own.reserve(LARGEST).expect("enough space");
    for (bytes, counts) in [(5 * SMALL, 5 * SMALL), (LARGEST + 1, LARGEST + 1), (SMALL, 0)] {
        let page = reserved().complete(bytes).expect("enough space");
        assert_eq!(holds(), [counts; 2]);
        drop(page);
        assert_eq!(holds(), [0; 2]);
    }
    let other = own.take(LARGEST / 2).expect("enough space");
    assert!(reserved().complete(LARGEST / 2 * 3 + 1).is_none(), "the answer exceeds the share");
    drop(other);
    assert_eq!(global.held.load(Ordering::Relaxed), 0);
}

#[test]
fn requests_leave_space_for_pages_and_pages_for_answers() {
    let global = global();
    let connections: Vec<_> = (0..9).map(|_| ConnectionAnswers::of_connection(&global)).collect();
    let all = |some: &dyn Fn(&Arc<ConnectionAnswers>) -> Option<Reservation>| -> Vec<_> {
        connections.iter().flat_map(|own| std::iter::from_fn(|| some(own))).collect()
    };
    let requests = all(&|own| own.take_request(LARGEST / 2));
    assert_eq!(requests.len(), 8, "half of the budget, and of each share");
    assert!(connections[8].take_request(SMALL + 1).is_none());
    assert!(connections[8].take_request(SMALL).is_some(), "small ones are not counted");
    let pages = all(&|own| own.reserve(LARGEST / 2));
    assert_eq!(pages.len(), 4, "two eighths more");
    assert!(connections[0].take(LARGEST / 2).is_some(), "the share has some space left");
    let answers = all(&|own| own.take(LARGEST / 2));
    assert_eq!(answers.len(), 4, "two eighths");
    drop((requests, pages, answers));
    let page = connections[0].reserve(2 * LARGEST).expect("as much of it as may be reserved");
    assert!(page.complete(2 * LARGEST).is_some(), "an answer can use the whole share");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_not_read_in_time_closes_its_connection() {
    let global = global();
    let conns = conns::<2>(&global);
    let mut streams: Vec<_> = conns
        .iter()
        .map(|conn| {
            let mut outgoing = Outgoing::default();
            outgoing.close_after(STALL_TIME, conn);
            let mut response = Response::new(Body::new("answer".to_owned()));
            response.extensions_mut().insert(Arc::new(outgoing));
            counted(response).into_body()
        })
        .collect();
    // Keep a piece of each body, as HTTP/2 does until the client reads it.
    let mut pieces = Vec::new();
    for stream in &mut streams {
        let piece = std::future::poll_fn(|cx| Pin::new(&mut *stream).poll_frame(cx)).await;
        pieces.push(piece.expect("a piece").expect("valid"));
    }
    drop(streams);
    tokio::time::sleep(STALL_TIME / 2).await;
    assert!(conns.iter().all(|conn| !conn.is_cut()), "the time is not over");
    drop(pieces.pop());
    tokio::time::sleep(STALL_TIME).await;
    assert_eq!(conns.map(|conn| conn.is_cut()), [true, false]);
}
