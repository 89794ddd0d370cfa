//! How replicas are created and removed on a running node, for the controller or because the node missed them (R8).

use stator_consensus::{GroupId, Recovered};
use stator_replicas::ApplyEvent;
use stator_replicas::applier::is_engine_failure;
use stator_replicas::lifecycle::{begin_deletions, create, first_mark};
use stator_storage::Error;
use stator_storage::partition::spec::list_specs;
use stator_storage::partition::{AppliedRecord, Deletion, PartitionSpec, ReplicaState};

use super::carry::OrderOf;
use super::orders::Done;
use crate::invariants::Holds;
use crate::invariants::tables::settled;
use crate::node::PendingRemoval;
use crate::time::{MS, US};
use crate::world::{Step, World};

/// Keys deleted in one step.
const DELETE_STEP: usize = 2;

impl World {
    /// A node is to have a replica, unless it has it already.
    pub(crate) fn ensure_replica(
        &mut self,
        node: usize,
        of: OrderOf,
        spec: PartitionSpec,
        fresh: bool,
    ) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let is_lost = process.lost.contains_key(&spec.group);
        match process.lifecycle.is_missing(spec.group, is_lost) {
            Ok(false) => self.errand_done(of, Done::Ready),
            Err(why) => self.errand_done(of, Done::Failed(why)),
            Ok(true) if process.is_creating => {
                self.errand_done(of, Done::Failed("one at a time".to_owned()));
            }
            Ok(true) => {
                process.is_creating = true;
                let delay = self.rng.between(100 * US, 20 * MS);
                self.after(delay, node, Step::Create(of, Box::new(spec), fresh));
            }
        }
    }

    pub(crate) fn create_replica(
        &mut self,
        node: usize,
        of: OrderOf,
        spec: &PartitionSpec,
        fresh: bool,
    ) {
        let Some(process) = &mut self.nodes[node].process else { return };
        process.is_creating = false;
        if process.lost.contains_key(&spec.group) {
            let restored = self.restore_replica(node, spec);
            return self.errand_done(of, restored.map_or_else(Done::Failed, |()| Done::Ready));
        }
        let replica = (spec.clone(), Some(first_mark(spec)));
        if let Err(error) = create(process.lifecycle.engine.as_ref(), &[replica]) {
            self.report_engine_failure(node, &error);
            return self.errand_done(of, Done::Failed(error.to_string()));
        }
        match process.lifecycle.start(spec.clone(), Recovered::fresh(), fresh, false) {
            Ok(()) => {
                self.groups.insert(spec.group);
                let holds = self.invariants.tables.made(node, spec.group);
                self.check("tables", holds);
                self.reached.one("replicas made");
                self.errand_done(of, Done::Ready);
            }
            Err(why) => self.errand_done(of, Done::Failed(why)),
        }
    }

    /// A node is to be rid of a replica, whether it runs, or was never made.
    pub(crate) fn remove_replica(&mut self, node: usize, of: OrderOf, group: GroupId) {
        let Some(process) = &mut self.nodes[node].process else { return };
        if process.lifecycle.replicas.is_gone(group) {
            return self.errand_done(of, Done::Ready);
        }
        if process.is_creating {
            return self.errand_done(of, Done::Failed("one at a time".to_owned()));
        }
        let removal = process.lifecycle.remove(group);
        process.sending.remove(&group);
        process.removals.push(PendingRemoval {
            group,
            removal,
            of,
            has_stopped: false,
            is_logged: false,
        });
        self.after(MS, node, Step::Remove);
    }

    /// Continues the removals whose replicas have stopped, and whose tombstones are in the log.
    pub(crate) fn continue_removals(&mut self, node: usize) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let ready = process.removals.extract_if(.., |pending| {
            pending.has_stopped |= pending.removal.stopped.try_recv().is_ok();
            pending.is_logged |= pending.removal.logged.try_recv().is_ok();
            pending.has_stopped && pending.is_logged
        });
        let ready: Vec<_> = ready.map(|pending| (pending.group, pending.of)).collect();
        let is_waiting = !process.removals.is_empty();
        for (group, of) in ready {
            self.delete_replica(node, of, group);
        }
        if is_waiting {
            self.after(MS, node, Step::Remove);
        }
    }

    fn delete_replica(&mut self, node: usize, of: OrderOf, group: GroupId) {
        let Some(process) = &mut self.nodes[node].process else { return };
        process.snapshots.forget(group);
        match begin_deletions(process.lifecycle.engine.as_ref(), &[group]) {
            Ok(left) => {
                process.lifecycle.replicas.note_gone(group);
                for deletion in left {
                    self.after(MS, node, Step::Delete(Box::new(deletion)));
                }
                self.invariants.tables.removed(node, group);
                self.reached.one("replicas removed");
                self.errand_done(of, Done::Ready);
            }
            Err(error) => {
                self.report_engine_failure(node, &error);
                self.errand_done(of, Done::Failed(error.to_string()));
            }
        }
    }

    /// Deletes some of what is left of a removed replica.
    pub(crate) fn delete_some(&mut self, node: usize, mut deletion: Box<Deletion>) {
        let Some(process) = &self.nodes[node].process else { return };
        let delay = match deletion.step(process.lifecycle.engine.as_ref(), DELETE_STEP) {
            Ok(true) => return,
            Ok(false) => MS,
            Err(error) => {
                self.report_engine_failure(node, &error);
                100 * MS
            }
        };
        self.after(delay, node, Step::Delete(deletion));
    }

    fn report_engine_failure(&mut self, node: usize, error: &Error) {
        if is_engine_failure(error) {
            self.tell_applier(node, ApplyEvent::EngineFailed { reopened: None });
        }
    }

    /// In the end each node holds what the catalog says, and nothing else.
    pub(crate) fn table_holds(&self) -> Holds {
        for node in 0..self.nodes.len() {
            let engine = self.nodes[node].engine.as_ref();
            let mut held = list_specs(engine).map_err(|error| error.to_string())?;
            // The last steps of a deletion are lost with an engine that fails before it was flushed: the node's next start goes on.
            held.retain(|spec| {
                let record = AppliedRecord::read(engine, spec.group);
                !record.is_ok_and(|it| it.is_some_and(|it| it.state == ReplicaState::Deleting))
            });
            let tables = self.tables_in_the_end(node);
            let tables = tables.map_err(|what| format!("on node {node}: {what}"))?;
            settled(node, self.plan.shape, &held, &tables)?;
        }
        Ok(())
    }
}
