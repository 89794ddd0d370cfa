//! Records what clients observed, and checks that it is linearizable.
//!
//! Each register has one writer, which writes increasing values one after another. So a history is
//! linearizable if each read returns at least the last value acknowledged before it began, at most
//! the last value requested before it ended, and no older value than a read that ended before it
//! began.

use std::collections::BTreeMap;

use stator_consensus::{GroupId, Refusal};

use crate::node::Token;
use crate::toy::{Outcome, Request};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OpKind {
    Write(u64),
    Read,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OpResult {
    Done,
    Value(u64),
    Refused(Refusal),
    /// The node crashed before it answered.
    Lost,
}

#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) node: u64,
    pub(crate) group: GroupId,
    pub(crate) key: u8,
    pub(crate) kind: OpKind,
    pub(crate) begun: u64,
    pub(crate) end: Option<(u64, OpResult)>,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    operations: BTreeMap<Token, Operation>,
}

impl History {
    pub(crate) fn invoke(
        &mut self,
        token: Token,
        node: u64,
        group: GroupId,
        request: &Request,
        now: u64,
    ) {
        let (key, kind) = match *request {
            Request::Put { key, value }
            | Request::Big { key, value, .. }
            | Request::LargeOutcome { key, value, .. }
            | Request::Underestimated { key, value, .. } => (key, OpKind::Write(value)),
            // No register ever holds `u64::MAX`, so this condition fails and returns the value,
            // like a read.
            Request::PutIf { key, expected: u64::MAX, .. } => (key, OpKind::Read),
            Request::PutIf { key, value, .. } => (key, OpKind::Write(value)),
            Request::Fail { .. }
            | Request::Unreadable
            | Request::ReplaceData
            | Request::OutcomeOnly { .. } => (0, OpKind::Other),
        };
        let operation = Operation { node, group, key, kind, begun: now, end: None };
        self.operations.insert(token, operation);
    }

    pub(crate) fn invoke_read(
        &mut self,
        token: Token,
        node: u64,
        group: GroupId,
        key: u8,
        now: u64,
    ) {
        let operation = Operation { node, group, key, kind: OpKind::Read, begun: now, end: None };
        self.operations.insert(token, operation);
    }

    pub(crate) fn group(&self, token: Token) -> GroupId {
        self.operations[&token].group
    }

    pub(crate) fn result(&self, token: Token) -> Option<&OpResult> {
        self.operations[&token].end.as_ref().map(|(_, end)| end)
    }

    fn finish(&mut self, token: Token, end: OpResult, now: u64) {
        let operation = self.operations.get_mut(&token).expect("the token belongs to an operation");
        match &operation.end {
            // The node crashed while the answer was in flight.
            Some((_, OpResult::Lost)) => {}
            Some(before) => panic!("{token} is answered twice: {before:?}, then {end:?}"),
            None => operation.end = Some((now, end)),
        }
    }

    pub(crate) fn answer(&mut self, token: Token, outcome: &Outcome, now: u64) {
        let end = match (outcome, &self.operations[&token].kind) {
            (Outcome::ConditionFailed(value), OpKind::Read) => OpResult::Value(*value),
            (Outcome::ConditionFailed(value), _) => {
                panic!("the condition of a write failed: {value}")
            }
            (Outcome::Done | Outcome::Large(_), _) => OpResult::Done,
        };
        self.finish(token, end, now);
    }

    pub(crate) fn observe(&mut self, token: Token, value: u64, now: u64) {
        self.finish(token, OpResult::Value(value), now);
    }

    pub(crate) fn refuse(&mut self, token: Token, refusal: Refusal, now: u64) {
        self.finish(token, OpResult::Refused(refusal), now);
    }

    /// Marks all unanswered operations on a crashed node as lost.
    pub(crate) fn lose(&mut self, node: u64, now: u64) {
        for operation in self.operations.values_mut() {
            if operation.node == node && operation.end.is_none() {
                operation.end = Some((now, OpResult::Lost));
            }
        }
    }

    pub(crate) fn unanswered(&self) -> Vec<Token> {
        let open = self.operations.iter().filter(|(_, operation)| operation.end.is_none());
        open.map(|(token, _)| *token).collect()
    }

    pub(crate) fn count(&self, is: impl Fn(&Operation) -> bool) -> usize {
        self.operations.values().filter(|operation| is(operation)).count()
    }

    pub(crate) fn check(&self) {
        let mut registers: BTreeMap<(GroupId, u8), Vec<&Operation>> = BTreeMap::new();
        for operation in self.operations.values() {
            registers.entry((operation.group, operation.key)).or_default().push(operation);
        }
        for (register, operations) in registers {
            check_register(register, &operations);
        }
    }
}

fn check_register(register: (GroupId, u8), operations: &[&Operation]) {
    let mut acknowledged: Vec<(u64, u64)> = Vec::new();
    let mut requested: Vec<(u64, u64)> = Vec::new();
    let mut observed: Vec<(u64, u64)> = Vec::new();
    for operation in operations {
        match (&operation.kind, &operation.end) {
            (OpKind::Write(value), Some((at, OpResult::Done))) => acknowledged.push((*at, *value)),
            (OpKind::Read, Some((at, OpResult::Value(value)))) => observed.push((*at, *value)),
            _ => {}
        }
        // Leave writes that were certainly not applied out of `requested`, so that reading their
        // value fails the check.
        let is_not_applied = matches!(
            &operation.end,
            Some((_, OpResult::Refused(refusal))) if *refusal != Refusal::Uncertain
        );
        if let (OpKind::Write(value), false) = (&operation.kind, is_not_applied) {
            requested.push((operation.begun, *value));
        }
    }
    let newest = |of: &[(u64, u64)], before: u64| {
        let earlier = of.iter().filter(|(at, _)| *at < before);
        earlier.map(|(_, value)| *value).max().unwrap_or(0)
    };
    for operation in operations {
        let (OpKind::Read, Some((at, OpResult::Value(value)))) = (&operation.kind, &operation.end)
        else {
            continue;
        };
        let floor = newest(&acknowledged, operation.begun).max(newest(&observed, operation.begun));
        assert!(*value >= floor, "{register:?}: a stale {value} after {floor}: {operation:?}");
        let is_known = *value == 0 || requested.iter().any(|(begun, of)| of == value && begun < at);
        assert!(is_known, "{register:?}: {value} was never written: {operation:?}");
    }
}

mod tests {
    use super::*;

    fn history(operations: &[(OpKind, u64, u64, OpResult)]) -> History {
        let operations = operations.iter().cloned().map(|(kind, begun, ended, end)| Operation {
            node: 1,
            group: GroupId(1),
            key: 1,
            kind,
            begun,
            end: Some((ended, end)),
        });
        History { operations: (0..).zip(operations).collect() }
    }

    #[test]
    fn a_linearizable_history_passes() {
        history(&[
            (OpKind::Write(1), 0, 10, OpResult::Done),
            (OpKind::Read, 5, 12, OpResult::Value(0)),
            (OpKind::Write(2), 11, 20, OpResult::Lost),
            (OpKind::Read, 30, 40, OpResult::Value(2)),
        ])
        .check();
    }

    #[test]
    #[should_panic(expected = "a stale 0 after 1")]
    fn a_stale_read_is_refused() {
        history(&[
            (OpKind::Write(1), 0, 10, OpResult::Done),
            (OpKind::Read, 11, 12, OpResult::Value(0)),
        ])
        .check();
    }

    #[test]
    #[should_panic(expected = "a stale 1 after 2")]
    fn a_read_older_than_the_one_before_is_refused() {
        history(&[
            (OpKind::Write(1), 0, 10, OpResult::Done),
            (OpKind::Write(2), 11, 20, OpResult::Lost),
            (OpKind::Read, 21, 22, OpResult::Value(2)),
            (OpKind::Read, 23, 24, OpResult::Value(1)),
        ])
        .check();
    }

    #[test]
    #[should_panic(expected = "3 was never written")]
    fn a_write_that_was_certainly_not_applied_is_not_seen() {
        history(&[
            (OpKind::Write(3), 0, 10, OpResult::Refused(Refusal::Throttled)),
            (OpKind::Read, 11, 12, OpResult::Value(3)),
        ])
        .check();
    }
}
