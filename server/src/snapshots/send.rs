//! Sends snapshots to other nodes, with one task for each transfer and a few transfers at a time.
//!
//! A transfer begins when a host needs a snapshot. It ends with a report to the host (R9), or when the host cancels it. Every wait has a timeout. A broken stream is resumed after the last
//! frame that the receiver has.
//!
//! Only a few transfers run at a time: see [`turns`](super::turns).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use stator_consensus::{Event, GroupId, NodeId, PeerMessage, ReplicaId};
use stator_machine::random;
use stator_proto::peer::v1 as wire;
use stator_proto::peer::v1::snapshot_frame::Frame;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::pace::Pace;
use super::source::{Next, Source};
use super::turns::{Turn, Turns};
use super::{FORMAT, Name};
use crate::metrics::SnapshotStep;
use crate::node::Inner;
use crate::peers::Failed;
use crate::peers::grpc::{Client, connect};

/// How many transfers run at the same time.
const TRANSFERS_MAX: usize = 2;
/// How long a transfer waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(120);
/// The same for a transfer that has given up its turn. The host waits a little longer than this.
const NEXT_TURN_TIMEOUT: Duration = Duration::from_secs(480);
/// A transfer gives up its turn after it has waited this long for its receiver, if other transfers wait.
const SLOW_TURN_MAX: Duration = Duration::from_secs(60);
/// How long the host may take to announce a snapshot that is prepared. Raft offers it with its next heartbeat.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the receiver may take to accept a frame.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long it may take to sync the data and confirm it.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(60);
/// How often to report to the host that a transfer continues, in frames.
const FRAMES_PER_WORD: u64 = 8;
/// How many frames wait between the engine and the connection.
const FRAMES_MAX: usize = 1;
/// How often in a row a stream may break without progress.
const ATTEMPTS_MAX: u32 = 5;
/// How long to wait before a broken stream is resumed.
const RESUME_PAUSE: Duration = Duration::from_millis(200);

/// An order of a host. Each host has at most one snapshot in progress for each group, which limits the queue.
pub(crate) enum Order {
    /// A follower needs a snapshot.
    Wanted { group: GroupId, to: ReplicaId },
    /// Send the snapshot with this message.
    Announced { node: NodeId, message: PeerMessage },
    /// Cancel the transfer.
    Over { group: GroupId },
}

/// The queue of orders.
pub(crate) type Orders = mpsc::UnboundedSender<Order>;

/// A transfer in progress.
struct Underway {
    announce: Option<oneshot::Sender<(NodeId, PeerMessage)>>,
    task: AbortHandle,
    to: ReplicaId,
    given_up: Arc<AtomicBool>,
}

impl Underway {
    /// Cancels the transfer. The host has informed Raft already.
    fn give_up(&self) {
        self.given_up.store(true, Ordering::Relaxed);
        self.task.abort();
    }
}

/// Carries out the hosts' orders until the node stops.
pub(crate) async fn run(node: Arc<Inner>, mut orders: mpsc::UnboundedReceiver<Order>) {
    let turns = Arc::new(Turns::new(TRANSFERS_MAX, SLOW_TURN_MAX));
    let pace = Arc::new(Pace::new(node.config.snapshot_rate.bytes()));
    let mut underway: BTreeMap<GroupId, Underway> = BTreeMap::new();
    let mut tasks = JoinSet::new();
    loop {
        let order = tokio::select! {
            biased;
            order = orders.recv() => order,
            Some(_) = tasks.join_next() => continue,
            () = node.state.stopping() => None,
        };
        match order {
            // Dropping the tasks ends them.
            None => return,
            Some(Order::Wanted { group, to }) => {
                let (announce, announced) = oneshot::channel();
                let (node, turns, pace) = (node.clone(), turns.clone(), pace.clone());
                let given_up = Arc::new(AtomicBool::new(false));
                let transfer = Transfer {
                    node,
                    pace,
                    group,
                    to,
                    given_up: given_up.clone(),
                    told: AtomicU64::new(0),
                };
                let task = tasks.spawn(async move {
                    let report = Report { transfer: &transfer, arrived: false };
                    transfer.run(report, &turns, announced).await;
                });
                let begun = Underway { announce: Some(announce), task, to, given_up };
                if let Some(former) = underway.insert(group, begun) {
                    former.give_up();
                }
            }
            Some(Order::Announced { node: to_node, message }) => {
                let (group, to) = (message.group, message.to);
                let waits = underway.get_mut(&group).filter(|transfer| transfer.to == to);
                let announce = waits.and_then(|transfer| transfer.announce.take());
                // The transfer has ended, so the follower must not wait for it.
                if announce.is_none_or(|announce| announce.send((to_node, message)).is_err()) {
                    node.replicas.tell(group, Event::SnapshotSent { group, to, arrived: false });
                }
            }
            Some(Order::Over { group }) => {
                if let Some(transfer) = underway.remove(&group) {
                    transfer.give_up();
                }
            }
        }
    }
}

/// One transfer.
struct Transfer {
    node: Arc<Inner>,
    pace: Arc<Pace>,
    group: GroupId,
    to: ReplicaId,
    /// Whether the host has cancelled the transfer and needs no report.
    given_up: Arc<AtomicBool>,
    /// The last frame that was reported to the host.
    told: AtomicU64,
}

/// Reports the end of a transfer to the host when it is dropped (R9), unless the host has cancelled it: the host would assign the report to the next transfer.
struct Report<'a> {
    transfer: &'a Transfer,
    arrived: bool,
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        let Transfer { node, group, to, .. } = self.transfer;
        let step = if self.arrived { SnapshotStep::Sent } else { SnapshotStep::Failed };
        node.metrics.snapshot(step);
        if self.transfer.given_up.load(Ordering::Relaxed) {
            return;
        }
        let (group, to, arrived) = (*group, *to, self.arrived);
        node.replicas.tell(group, Event::SnapshotSent { group, to, arrived });
    }
}

impl Transfer {
    async fn run(
        &self,
        mut report: Report<'_>,
        turns: &Turns,
        announced: oneshot::Receiver<(NodeId, PeerMessage)>,
    ) {
        match self.send(turns, announced).await {
            Ok(()) => {
                report.arrived = true;
                tracing::info!(group = self.group.0, to = self.to.0, "sent a snapshot");
            }
            Err(why) => {
                tracing::warn!(group = self.group.0, to = self.to.0, why, "cannot send a snapshot");
            }
        }
    }

    async fn send(
        &self,
        turns: &Turns,
        announced: oneshot::Receiver<(NodeId, PeerMessage)>,
    ) -> Result<(), String> {
        let replica = self.node.replicas.get(self.group);
        if replica.is_some_and(|replica| replica.compared.is_suspect()) {
            return Err("this replica differs from the majority and cannot be copied".into());
        }
        let mut turn = turns.turn();
        turn.take(TURN_TIMEOUT).await?;
        let id = random();
        let mut source =
            Source::begin(self.node.lifecycle.applier_of(self.group), self.group, id).await?;
        let header = &source.header;
        tracing::info!(
            group = self.group.0,
            to = self.to.0,
            index = header.mark.index,
            "preparing a snapshot"
        );
        self.node.replicas.tell(
            self.group,
            Event::SnapshotPrepared {
                group: self.group,
                index: header.mark.index,
                term: header.mark.term,
                header: header.encode(),
            },
        );
        let announced = timeout(ANNOUNCE_TIMEOUT, announced).await;
        let (to_node, message) = announced
            .map_err(|_| "the follower does not need the snapshot any more")?
            .map_err(|_| "the node is stopping")?;
        self.stream_until_whole(&mut source, &mut turn, to_node, &message).await
    }

    /// Sends the snapshot, and resumes broken streams while there is progress.
    async fn stream_until_whole(
        &self,
        source: &mut Source,
        turn: &mut Turn<'_>,
        to_node: NodeId,
        message: &PeerMessage,
    ) -> Result<(), String> {
        let header = self.header(&source.header, message);
        let (mut next, mut attempts) = (0, 0);
        loop {
            turn.take(NEXT_TURN_TIMEOUT).await?;
            let why = match self.stream(source, turn, to_node, &header, next).await {
                Ok(receipt) if receipt.complete => return Ok(()),
                Ok(receipt) => format!("the receiver stopped at frame {}", receipt.next_chunk),
                Err(why) => why,
            };
            source.rest();
            tracing::debug!(group = self.group.0, why, "a transfer was interrupted");
            // A header without frames asks for the position of the receiver.
            tokio::time::sleep(RESUME_PAUSE * (attempts + 1)).await;
            let before = next;
            match self.ask(to_node, &header).await {
                Ok(receipt) if receipt.complete => return Ok(()),
                Ok(receipt) => next = receipt.next_chunk,
                Err(why) => {
                    tracing::debug!(group = self.group.0, why, "the receiver does not answer");
                }
            }
            attempts = if next > before { 0 } else { attempts + 1 };
            if attempts >= ATTEMPTS_MAX {
                return Err(why);
            }
        }
    }

    fn header(
        &self,
        header: &stator_storage::partition::SnapshotHeader,
        message: &PeerMessage,
    ) -> wire::SnapshotFrame {
        frame(Frame::Header(wire::SnapshotHeader {
            snapshot_id: Name { group: self.group, id: header.id }.to_string(),
            format_version: FORMAT,
            group: self.group.0,
            from_replica: message.from.0,
            to_replica: message.to.0,
            index: header.mark.index,
            term: header.mark.term,
            generation: header.generation,
            message: message.payload.clone(),
        }))
    }

    /// Opens a separate connection, so that the snapshot does not delay other messages.
    async fn client(&self, to_node: NodeId) -> Result<Client, String> {
        let peers = self.node.peers.as_ref().ok_or("this node has no peers")?;
        let address =
            peers.connect_address(to_node).ok_or("the receiver's address is not known")?;
        Ok(peers.client_on(to_node, connect(&address).await?))
    }

    /// Asks for the position of the receiver.
    async fn ask(
        &self,
        to_node: NodeId,
        header: &wire::SnapshotFrame,
    ) -> Result<wire::SnapshotReceipt, String> {
        let client = self.client(to_node).await?;
        let asked = client.send_snapshot(tokio_stream::once(header.clone()));
        receipt(timeout(RECEIPT_TIMEOUT, asked).await)
    }

    /// Sends the frames from a number on.
    async fn stream(
        &self,
        source: &mut Source,
        turn: &mut Turn<'_>,
        to_node: NodeId,
        header: &wire::SnapshotFrame,
        from: u64,
    ) -> Result<wire::SnapshotReceipt, String> {
        let client = self.client(to_node).await?;
        let (frames, outgoing) = mpsc::channel(FRAMES_MAX);
        let call = client.send_snapshot(ReceiverStream::new(outgoing));
        let feed = self.feed(source, turn, frames, header, from);
        tokio::pin!(call, feed);
        let fed = tokio::select! {
            biased;
            // The receiver has answered before it got all frames.
            answered = &mut call => return receipt(Ok(answered)),
            fed = &mut feed => fed,
        };
        let answered = receipt(timeout(RECEIPT_TIMEOUT, call).await);
        fed.and(answered)
    }

    /// Reports to the host from time to time that the transfer continues. Repeated frames do not count.
    fn goes_on(&self, number: u64) {
        let is_due = number.is_multiple_of(FRAMES_PER_WORD);
        if is_due && self.told.fetch_max(number, Ordering::Relaxed) < number {
            self.tell_to_wait();
        }
    }

    fn tell_to_wait(&self) {
        let (group, to) = (self.group, self.to);
        self.node.replicas.tell(group, Event::SnapshotGoesOn { group, to });
    }

    async fn feed(
        &self,
        source: &mut Source,
        turn: &mut Turn<'_>,
        frames: mpsc::Sender<wire::SnapshotFrame>,
        header: &wire::SnapshotFrame,
        from: u64,
    ) -> Result<(), String> {
        let put = async |frame| match timeout(STALL_TIMEOUT, frames.send(frame)).await {
            Ok(Ok(())) => Ok(()),
            // The answer of the receiver contains the reason.
            Ok(Err(_)) => Err("the receiver closed the connection".to_owned()),
            Err(_) => Err("the receiver accepted no data in time".to_owned()),
        };
        put(header.clone()).await?;
        for number in from.. {
            match source.frame(number).await? {
                Next::Frame(data) => {
                    self.pace.take(data.len()).await;
                    let crc32 = crc32fast::hash(&data);
                    let chunk = frame(Frame::Chunk(wire::SnapshotChunk { number, data, crc32 }));
                    let begun = Instant::now();
                    put(chunk).await?;
                    self.goes_on(number);
                    turn.taken(begun.elapsed());
                    if turn.is_given_up() {
                        self.tell_to_wait();
                        return Err(
                            "the receiver is too slow, and other transfers are waiting".to_owned()
                        );
                    }
                }
                Next::End(applied_index) => {
                    let end = wire::SnapshotEnd { chunks: number, applied_index };
                    return put(frame(Frame::End(end))).await;
                }
            }
        }
        Ok(())
    }
}

const fn frame(frame: Frame) -> wire::SnapshotFrame {
    wire::SnapshotFrame { frame: Some(frame) }
}

type Answered = Result<wire::SnapshotReceipt, Failed>;

fn receipt(
    answered: Result<Answered, tokio::time::error::Elapsed>,
) -> Result<wire::SnapshotReceipt, String> {
    match answered {
        Ok(answered) => answered.map_err(|failed| failed.to_string()),
        Err(_) => Err("the receiver did not confirm the snapshot in time".to_owned()),
    }
}

#[cfg(test)]
mod tests;
