//! Snapshots for followers: read piece by piece while writes go on, sent before the message that announces them, and received into the files from which they are installed
//! (R9, R18). The network takes the place of the streams between real nodes.

use std::sync::{Arc, Mutex, PoisonError};

use stator_consensus::{Event, GroupId, PeerMessage, ReplicaId};
use stator_replicas::ApplyEvent;
use stator_replicas::snapshots::Name;
use stator_replicas::snapshots::files::{Announced, Begun, SnapshotFiles};
use stator_storage::partition::snapshot::SnapshotFooter;
use stator_storage::partition::{PartitionApplier, PartitionSpec, SnapshotHeader};

use crate::node::{Sending, SendingStage, Slot, SnapshotParcel};
use crate::time::{MS, US};
use crate::world::{Action, Phase, Step, World};

impl World {
    /// Has the applier of a node do something with a replica, between two batches.
    fn with_applier<T: Send + 'static>(
        &mut self,
        node: usize,
        group: GroupId,
        act: impl FnOnce(&PartitionApplier) -> stator_storage::Result<T> + Send + 'static,
    ) -> Slot<T> {
        let slot: Slot<T> = Arc::new(Mutex::new(None));
        let done = slot.clone();
        let act = Box::new(move |applier: Option<&PartitionApplier>| {
            let found = match applier {
                Some(applier) => act(applier).map_err(|error| error.to_string()),
                None => Err("the replica is not here".to_owned()),
            };
            *done.lock().unwrap_or_else(PoisonError::into_inner) = Some(found);
        });
        self.tell_applier(node, ApplyEvent::With { group, act });
        slot
    }

    /// A follower of a group led here needs a snapshot.
    pub(crate) fn begin_snapshot(&mut self, node: usize, group: GroupId, to: ReplicaId) {
        let id = self.rng.next() >> 1;
        self.trace.note(
            self.now,
            format_args!("{node} prepares a snapshot of group {} for replica {}", group.0, to.0),
        );
        // What it is like at its beginning is noted, for what is installed from it to be compared with.
        self.compare_replica(node, group);
        let writer = self.with_applier(node, group, move |applier| applier.begin_snapshot(id));
        let Some(process) = &mut self.nodes[node].process else { return };
        let sending = Sending { to, stage: SendingStage::Begin(writer), frames: Vec::new() };
        process.sending.insert(group, sending);
        self.after(100 * US, node, Step::Cut(group));
    }

    /// Continues to read a snapshot.
    pub(crate) fn cut_snapshot(&mut self, node: usize, group: GroupId) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(mut sending) = process.sending.remove(&group) else { return };
        let (to, chunk_bytes) = (sending.to, self.plan.chunk_bytes);
        let cut = match sending.stage {
            SendingStage::Begin(slot) => match take(&slot) {
                Some(Ok(writer)) => {
                    sending.frames.push(writer.header().encode());
                    Ok(SendingStage::Read(Box::new(writer)))
                }
                Some(Err(why)) => Err(why),
                None => Ok(SendingStage::Begin(slot)),
            },
            SendingStage::Read(mut writer) => match writer.next_chunk(chunk_bytes) {
                Ok(Some(frame)) => {
                    sending.frames.push(frame);
                    Ok(SendingStage::Read(writer))
                }
                Ok(None) => {
                    let header = Box::new(writer.header().clone());
                    let finish = move |applier: &PartitionApplier| writer.finish(applier);
                    Ok(SendingStage::End(header, self.with_applier(node, group, finish)))
                }
                // The data were replaced meanwhile.
                Err(error) => Err(error.to_string()),
            },
            SendingStage::End(header, slot) => match take(&slot) {
                Some(Ok(footer)) => {
                    sending.frames.push(footer);
                    let (index, term) = (header.mark.index, header.mark.term);
                    let header = header.encode();
                    self.tell(node, Event::SnapshotPrepared { group, index, term, header });
                    Ok(SendingStage::Complete)
                }
                Some(Err(why)) => Err(why),
                None => Ok(SendingStage::End(header, slot)),
            },
            SendingStage::Complete => Ok(SendingStage::Complete),
        };
        match cut {
            Ok(stage) => {
                let is_complete = matches!(stage, SendingStage::Complete);
                sending.stage = stage;
                if let Some(process) = &mut self.nodes[node].process {
                    process.sending.insert(group, sending);
                }
                if !is_complete {
                    self.tell(node, Event::SnapshotGoesOn { group, to });
                    let delay = match self.rng.below(8) {
                        0 if self.phase == Phase::Safety => self.rng.between(MS, 60 * MS),
                        _ => self.rng.between(20 * US, 500 * US),
                    };
                    self.after(delay, node, Step::Cut(group));
                }
            }
            Err(_) => {
                self.tell(node, Event::SnapshotSent { group, to, arrived: false });
            }
        }
    }

    /// A snapshot has arrived: into a file first, and only then its message to the host.
    pub(crate) fn snapshot_arrives(&mut self, from: usize, to: usize, parcel: SnapshotParcel) {
        let SnapshotParcel { message, frames } = parcel;
        self.set_clock(to);
        let group = message.group;
        let Some(process) = &self.nodes[to].process else { return };
        let received = match process.replica(group) {
            Some(replica) => receive(&process.snapshots, &replica.spec, &frames),
            None => return,
        };
        let life = self.nodes[from].life;
        if let Err(what) = received {
            self.trace.note(self.now, format_args!("{to} refuses a snapshot: {what}"));
            let message = Box::new(message);
            let end = Action::SnapshotEnd { from, life, message, arrived: false };
            return self.queue.push(self.now + MS, end);
        }
        let payload = crate::items::short(&message.payload);
        self.trace.note(
            self.now,
            format_args!("{to} received a snapshot of group {}: {payload:x}", group.0),
        );
        // Word of it may be lost on the way back; then the sender hears that it was not received.
        let back = self.network.pass(self.now, to, from).first;
        let arrived = back.is_some();
        let at = back.unwrap_or(self.now + 500 * MS);
        let told = Box::new(message.clone());
        self.queue.push(at, Action::SnapshotEnd { from, life, message: told, arrived });
        self.disturb_installation(to);
        self.tell(to, Event::Message(message));
    }

    /// The sender hears how the sending of a snapshot ended.
    pub(crate) fn snapshot_ended(&mut self, from: usize, message: &PeerMessage, arrived: bool) {
        let group = message.group;
        self.trace.note(
            self.now,
            format_args!("{from} sent a snapshot of group {}, arrived: {arrived}", group.0),
        );
        if let Some(process) = &mut self.nodes[from].process {
            process.sending.remove(&group);
        }
        self.tell(from, Event::SnapshotSent { group, to: message.to, arrived });
    }
}

fn take<T>(slot: &Slot<T>) -> Option<Result<T, String>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// Receives the frames of a snapshot, as a stream brings them.
fn receive(
    files: &Arc<SnapshotFiles>,
    spec: &Arc<PartitionSpec>,
    frames: &[bytes::Bytes],
) -> Result<(), String> {
    let ([header, ..], Some((footer, rest))) = (frames, frames.split_last()) else {
        return Err("it has no frames".to_owned());
    };
    let header = SnapshotHeader::decode(header).map_err(|error| error.to_string())?;
    let footer = SnapshotFooter::decode(header.id, footer).map_err(|error| error.to_string())?;
    let name = Name { group: spec.group, id: header.id };
    let mark = (header.mark.index, header.mark.term);
    let refused = |why| format!("{why:?}");
    match files.begin(Announced { name, spec: spec.clone(), mark }).map_err(refused)? {
        Begun::Whole => Ok(()),
        Begun::Part(incoming) => {
            for (number, frame) in (0..).zip(rest) {
                incoming.put(number, frame).map_err(refused)?;
            }
            incoming.finish(rest.len() as u64, footer.end_index).map_err(refused)
        }
    }
}
