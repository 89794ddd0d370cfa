//! Requests to hosts, and their answers.

use stator_consensus::{Answer, Event, GroupId, Refusal};
use stator_replicas::{Claim, Token};
use stator_storage::partition::{PartitionOutcome, PartitionRequest};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::callers::Reply;
use crate::node::Asker;
use crate::world::World;

impl World {
    /// Submits a request to a host.
    pub(crate) fn submit(
        &mut self,
        node: usize,
        group: GroupId,
        request: PartitionRequest,
        deadline_ns: u64,
        asker: Asker,
    ) {
        if let Some(token) = self.token(node, asker) {
            self.tell(node, Event::Submit { group, request, deadline_ns, token });
        }
    }

    /// Asks a host whether a read is allowed.
    pub(crate) fn ask_to_read(
        &mut self,
        node: usize,
        group: GroupId,
        deadline_ns: u64,
        asker: Asker,
    ) {
        if let Some(token) = self.token(node, asker) {
            self.tell(node, Event::Read { group, deadline_ns, token });
        }
    }

    fn token(&mut self, node: usize, asker: Asker) -> Option<Token> {
        let process = self.nodes[node].process.as_mut()?;
        let (answer, answered) = oneshot::channel();
        process.asked.push((asker, answered));
        Some(Token { answer, claim: Claim::default() })
    }

    /// Gives the host's answers to whoever has asked.
    pub(crate) fn take_answers(&mut self, node: usize) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut answers = Vec::new();
        process.asked.retain_mut(|(asker, answered)| match answered.try_recv() {
            Ok(answer) => {
                answers.push((*asker, answer));
                false
            }
            Err(TryRecvError::Empty) => true,
            Err(TryRecvError::Closed) => false,
        });
        for (asker, answer) in answers {
            self.answered(node, asker, answer);
        }
    }

    fn answered(&mut self, node: usize, asker: Asker, answer: Answer<PartitionOutcome>) {
        match (asker, answer) {
            (Asker::Write(attempt), Answer::Outcome(outcome)) => {
                let holds = self.callers.judge_outcome(&self.invariants, attempt, &outcome);
                self.check("acknowledged", holds);
                self.reply(attempt, Reply::Outcome(outcome));
            }
            (Asker::Write(attempt), Answer::Refused(refusal)) => {
                if refusal != Refusal::Uncertain {
                    let holds = self.callers.judge_refusal(&self.invariants, attempt);
                    self.check("acknowledged", holds);
                }
                self.reply(attempt, Reply::Refused(refusal));
            }
            (Asker::Read(reading), Answer::MayRead) => self.may_read(node, reading),
            (Asker::Read(reading), Answer::Refused(refusal)) => {
                self.read_refused(node, reading, refusal);
            }
            (Asker::Task(attempt), Answer::Outcome(outcome)) => {
                self.task_answered(node, attempt, outcome);
            }
            (Asker::Task(attempt), Answer::MayRead) => self.task_may_read(node, attempt),
            (Asker::Task(attempt), Answer::Refused(refusal)) => {
                self.task_refused(attempt, &refusal);
            }
            (Asker::Region(group), Answer::MayRead) => self.region_may_be_told(node, group),
            (Asker::Delivery(group), _) => self.delivery_answered(group),
            (Asker::Nobody | Asker::Region(_), _) => {}
            (Asker::Write(_), Answer::MayRead) | (Asker::Read(_), Answer::Outcome(_)) => {
                self.fail(format!("node {node} answers what was not asked"));
            }
        }
    }
}
