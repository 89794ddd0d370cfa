//! The bounded queue of messages to one node. Heartbeats and votes have a limit of their own (R9).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use stator_consensus::{Class, PeerMessage};
use stator_model::sync::Mutex;
use tokio::sync::Notify;

/// A frame gets no more entries once it has this many bytes.
const FRAME_BYTES: usize = 1 << 20;
/// The maximum number of heartbeats, votes and similar messages that may wait.
const CONTROL_MAX: usize = 16 * 1024;

/// Counts and limits the bytes of Raft entries in the send queues of all peers together.
#[derive(Debug)]
pub(crate) struct Pool {
    held: AtomicUsize,
    max: usize,
}

impl Pool {
    pub(crate) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { held: AtomicUsize::new(0), max })
    }
}

/// The result of adding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pushed {
    /// The message waits to be sent.
    Queued,
    /// There is no connection.
    Closed,
    /// The queue is full.
    Full,
}

#[derive(Debug)]
pub struct Queue {
    waiting: Mutex<Waiting>,
    wakeup: Notify,
    pool: Arc<Pool>,
}

#[derive(Debug, Default)]
struct Waiting {
    open: bool,
    ping: bool,
    /// Whether messages wait that no thread has started to send.
    needs_send: bool,
    control: Vec<PeerMessage>,
    entries: VecDeque<PeerMessage>,
    entry_bytes: usize,
}

impl Queue {
    /// Creates a queue. It can always hold `FRAME_BYTES` of entries, and up to half of the shared
    /// pool while the pool has space.
    pub(crate) fn new(pool: &Arc<Pool>) -> Self {
        Self { waiting: Mutex::default(), wakeup: Notify::new(), pool: pool.clone() }
    }

    fn has_space(&self, entry_bytes: usize) -> bool {
        let (held, max) = (self.pool.held.load(Ordering::Relaxed), self.pool.max);
        entry_bytes < FRAME_BYTES || (held < max && entry_bytes < max / 2)
    }

    /// Queues a message if the connection is open and there is space. This does not start sending:
    /// see [`Queue::take_needs_send`].
    pub(crate) fn push(&self, message: PeerMessage) -> Pushed {
        let mut waiting = self.waiting.lock();
        if !waiting.open {
            return Pushed::Closed;
        }
        match message.class {
            Class::Control | Class::Rest if waiting.control.len() < CONTROL_MAX => {
                waiting.control.push(message);
            }
            Class::Entries if self.has_space(waiting.entry_bytes) => {
                self.pool.held.fetch_add(message.payload.len(), Ordering::Relaxed);
                waiting.entry_bytes += message.payload.len();
                waiting.entries.push_back(message);
            }
            _ => return Pushed::Full,
        }
        waiting.needs_send = true;
        Pushed::Queued
    }

    /// Called after all messages of a turn were added. Returns whether the caller must start
    /// sending them.
    pub(crate) fn take_needs_send(&self) -> bool {
        let mut waiting = self.waiting.lock();
        std::mem::take(&mut waiting.needs_send)
    }

    pub(crate) fn is_empty(&self) -> bool {
        let waiting = self.waiting.lock();
        waiting.control.is_empty() && waiting.entries.is_empty()
    }

    /// Wakes the task that waits for messages.
    pub fn wake(&self) {
        self.wakeup.notify_one();
    }

    /// Waits for [`Queue::wake`].
    pub(crate) async fn wait(&self) {
        self.wakeup.notified().await;
    }

    /// Requests a ping.
    pub(crate) fn ping(&self) {
        self.waiting.lock().ping = true;
        self.wake();
    }

    /// The connection is open: accept messages.
    pub(crate) fn open(&self) {
        self.waiting.lock().open = true;
    }

    /// The connection has failed: drop all messages. Returns whether there were any.
    pub(crate) fn close(&self) -> bool {
        let mut waiting = self.waiting.lock();
        let dropped = std::mem::take(&mut *waiting);
        self.pool.held.fetch_sub(dropped.entry_bytes, Ordering::Relaxed);
        !dropped.control.is_empty() || !dropped.entries.is_empty()
    }

    /// Takes the next batch: first heartbeats and votes, then one frame of entries, so that later
    /// heartbeats do not wait long. An empty batch is a ping.
    pub(crate) fn take(&self) -> Option<Vec<PeerMessage>> {
        let mut waiting = self.waiting.lock();
        let mut messages = std::mem::take(&mut waiting.control);
        let mut bytes = 0;
        while bytes < FRAME_BYTES
            && let Some(message) = waiting.entries.pop_front()
        {
            bytes += message.payload.len();
            messages.push(message);
        }
        waiting.entry_bytes -= bytes;
        self.pool.held.fetch_sub(bytes, Ordering::Relaxed);
        let has_batch = std::mem::take(&mut waiting.ping) || !messages.is_empty();
        has_batch.then_some(messages)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use stator_consensus::{GroupId, ReplicaId};

    use super::*;

    fn message(class: Class, bytes: usize) -> PeerMessage {
        PeerMessage {
            group: GroupId(1),
            from: ReplicaId(1),
            to: ReplicaId(2),
            class,
            payload: Bytes::from(vec![0; bytes]),
        }
    }

    /// The byte limit of one queue in these tests: half of the pool.
    const ENTRY_BYTES_MAX: usize = 16 << 20;

    fn queue() -> Queue {
        Queue::new(&Pool::new(2 * ENTRY_BYTES_MAX))
    }

    #[test]
    fn queues_share_the_pool() {
        let pool = Pool::new(8 * FRAME_BYTES);
        let queues: Vec<_> = (0..4).map(|_| Queue::new(&pool)).collect();
        let fill = |queue: &Queue| {
            queue.open();
            let push = || queue.push(message(Class::Entries, FRAME_BYTES / 2));
            (0..100).take_while(|_| push() == Pushed::Queued).count()
        };
        let taken: Vec<_> = queues.iter().map(fill).collect();
        assert_eq!(taken, [8, 8, 2, 2], "a half each, and then one frame");
        assert!(queues[0].close());
        let pushed = queues[3].push(message(Class::Entries, 1));
        assert_eq!(pushed, Pushed::Queued, "dropped messages free their space");
        drop(queues);
        assert_eq!(pool.held.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn heartbeats_fit_when_entries_do_not() {
        let queue = queue();
        queue.open();
        assert_eq!(queue.push(message(Class::Entries, ENTRY_BYTES_MAX)), Pushed::Queued);
        assert_eq!(queue.push(message(Class::Entries, 1)), Pushed::Full);
        assert_eq!(queue.push(message(Class::Control, 1)), Pushed::Queued);
        let classes: Vec<Class> =
            queue.take().unwrap().iter().map(|message| message.class).collect();
        assert_eq!(classes, [Class::Control, Class::Entries], "heartbeats are sent first");
    }

    #[test]
    fn a_heartbeat_waits_behind_one_frame_of_entries_at_most() {
        let queue = queue();
        queue.open();
        for _ in 0..4 {
            assert_eq!(queue.push(message(Class::Entries, FRAME_BYTES / 2)), Pushed::Queued);
        }
        assert_eq!(queue.take().unwrap().len(), 2);
        assert_eq!(queue.push(message(Class::Control, 1)), Pushed::Queued);
        let classes: Vec<Class> =
            queue.take().unwrap().iter().map(|message| message.class).collect();
        assert_eq!(classes, [Class::Control, Class::Entries, Class::Entries]);
        assert_eq!(
            queue.push(message(Class::Entries, ENTRY_BYTES_MAX)),
            Pushed::Queued,
            "sent messages free their space"
        );
    }

    #[test]
    fn without_a_connection_nothing_is_queued() {
        let queue = queue();
        assert_eq!(queue.push(message(Class::Control, 1)), Pushed::Closed);
        queue.open();
        assert_eq!(queue.push(message(Class::Control, 1)), Pushed::Queued);
        assert!(queue.close(), "waiting messages are dropped");
        assert_eq!(queue.push(message(Class::Control, 1)), Pushed::Closed);
    }
}
