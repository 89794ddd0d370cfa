//! Divides a transaction by partition, and has the leader of its home coordinate it.
//!
//! A writing transaction within a partition that this node leads skips both steps.

use std::sync::Arc;

use stator_consensus::GroupId;
use stator_model::Result;
use stator_model::call::CallAttempt;
use stator_replicas::Replica;
use stator_replicas::transactions::{
    Call, Failure, Identity, Reply, Results, Share, Transaction, Verdict, Work,
};
use stator_server_base::formats::WITH_SHARED_TOKENS;
use stator_storage::partition::calls::CallTicket;
use stator_storage::partition::transactions::{Action, Part, Place, Token, tokens};

use super::check::Planned;
use crate::context::CallContext;
use crate::routing::other_answer;
use crate::serve::Service;

/// How a transaction has ended.
pub(super) enum Outcome {
    /// The result of each item, in the order of the request.
    Evaluated(Results),
    /// The transaction had committed before. Its token may have the read units of each item, in the
    /// order of the request.
    Replayed(Option<Vec<u8>>),
    /// A table has changed, and nothing was written.
    Outdated,
}

impl Service {
    /// Runs a transaction in one step if this node leads the only partition of its items. `None` if
    /// nothing was written, and it needs [`Service::run`]. It may leave `prepared` empty.
    pub(super) async fn run_here(
        &self,
        items: &mut [Planned<Option<Action>>],
        token: Option<&Token>,
        cx: &CallContext,
    ) -> Result<Option<Outcome>> {
        // Only the long way searches for earlier attempts, and waits for merges.
        if cx.call.is_some_and(CallAttempt::is_retry) {
            return Ok(None);
        }
        let replica = self.only_replica(items).filter(|it| !self.admission.limits_writes(it));
        let Some(replica) = replica else { return Ok(None) };
        let actions = items.iter_mut().map(|item| item.prepared.take());
        let Some(actions) = actions.collect() else { return Ok(None) };
        let part = Part { actions, is_metered: cx.is_metered(), ..Part::default() };
        let traced = cx.trace.as_ref().map(|trace| (trace, self.clock.monotonic_ns()));
        let is_token_shared = token.is_some() && self.shares_tokens();
        let identity = Identity { token, is_token_shared, ticket: cx.call.map(CallTicket::first) };
        let verdict =
            self.transactions()?.run_in_one_step(&replica, part, identity, cx.deadline_ns).await;
        if let Some((trace, begun_ns)) = traced {
            trace.stage("transaction", begun_ns, self.clock.monotonic_ns());
        }
        match verdict {
            Ok(Some(Verdict::Evaluated(mut results))) => {
                results.pop().map(|it| Some(Outcome::Evaluated(it))).ok_or_else(other_answer)
            }
            Ok(Some(Verdict::Replayed)) => {
                let (table_id, hash) = (replica.spec.table_id, items[0].key.hash());
                let units =
                    token.map(|it| tokens::read_units(self.engine.as_ref(), table_id, hash, it));
                Ok(Some(replayed(&by_partition(items), &units.unwrap_or_default())))
            }
            Ok(None) | Err(Failure::NotHere(_) | Failure::Gone) => Ok(None),
            Err(Failure::Error(error)) => Err(error),
        }
    }

    fn shares_tokens(&self) -> bool {
        self.catalog.written_format() >= WITH_SHARED_TOKENS
    }

    /// The replica that has all items, if it leads.
    fn only_replica<P>(&self, items: &[Planned<P>]) -> Option<Arc<Replica>> {
        let mut groups = items.iter().map(Planned::group);
        let group = groups.next().filter(|first| groups.all(|group| group == *first))?;
        self.replicas.get(group).filter(|replica| replica.is_led_by(self.router.own))
    }

    /// Runs a transaction. `work` returns what it does with the items at some positions.
    pub(super) async fn run<P>(
        &self,
        items: &mut [Planned<P>],
        work: impl Fn(&mut [Planned<P>], &[usize]) -> Work,
        token: Option<Token>,
        cx: &CallContext,
    ) -> Result<Outcome> {
        use_one_record_per_table(items);
        let partitions = by_partition(items);
        let mut shares = partitions.iter().map(|positions| {
            let Planned { table, key, .. } = &items[positions[0]];
            let (table_id, table_name) = (table.record.id, table.record.name.as_str().into());
            let place = Place { table_id, table_name, hash: key.hash() };
            let more_hashes = positions[1..].iter().map(|at| items[*at].key.hash()).collect();
            Share { place, more_hashes, work: work(items, positions) }
        });
        let Some(home) = shares.next() else { return Ok(Outcome::Evaluated(Vec::new())) };
        let place = home.place.clone();
        let is_token_shared = token.is_some() && self.shares_tokens();
        let call =
            Call::Run(Transaction { home, others: shares.collect(), token, is_token_shared });
        let (reply, units) = self.call_with_units(&place, &call, cx).await?;
        match reply {
            Some(Reply::Verdict(Verdict::Evaluated(results))) => {
                in_order(&partitions, results).map(Outcome::Evaluated).ok_or_else(other_answer)
            }
            Some(Reply::Verdict(Verdict::Replayed)) => Ok(replayed(&partitions, &units)),
            Some(_) => Err(other_answer()),
            None => {
                let used: Vec<_> = items.iter().map(|it| (it.table.clone(), it.group())).collect();
                if !Box::pin(self.router.find_splits(&used, cx)).await {
                    items.iter().for_each(|item| self.catalog.tables.remove(item.table_name()));
                }
                Ok(Outcome::Outdated)
            }
        }
    }
}

/// The position of the first item with the same table as the one at `at`.
fn first_of_table<P>(items: &[Planned<P>], at: usize) -> usize {
    items.iter().position(|it| it.table.record.id == items[at].table.record.id).unwrap_or(at)
}

/// Records from before and after a split would give one partition two shares.
fn use_one_record_per_table<P>(items: &mut [Planned<P>]) {
    for at in 1..items.len() {
        let first = first_of_table(items, at);
        if !Arc::ptr_eq(&items[first].table, &items[at].table) {
            items[at].table = items[first].table.clone();
        }
    }
}

/// Returns the positions of each partition's items. The first position of all is 0. The partitions
/// of a table are adjacent, so a replay after a split charges each table the same units.
fn by_partition<P>(items: &[Planned<P>]) -> Vec<Vec<usize>> {
    let mut partitions: Vec<(GroupId, Vec<usize>)> = Vec::new();
    for (at, item) in items.iter().enumerate() {
        let group = item.group();
        match partitions.iter_mut().find(|(known, _)| *known == group) {
            Some((_, positions)) => positions.push(at),
            None => partitions.push((group, vec![at])),
        }
    }
    partitions.sort_by_key(|(_, positions)| first_of_table(items, positions[0]));
    partitions.into_iter().map(|(_, positions)| positions).collect()
}

/// The outcome of a replay, whose read units are in the order of the partitions.
fn replayed(partitions: &[Vec<usize>], units: &[u8]) -> Outcome {
    let positions = partitions.concat();
    Outcome::Replayed((positions.len() == units.len()).then(|| {
        let mut sorted = units.to_vec();
        positions.iter().zip(units).for_each(|(at, units)| sorted[*at] = *units);
        sorted
    }))
}

/// Sorts the results of the partitions by their positions. `None` unless each item has one.
fn in_order(partitions: &[Vec<usize>], mut results: Vec<Results>) -> Option<Results> {
    partitions.iter().map(Vec::len).eq(results.iter().map(Vec::len)).then(|| {
        if let [only] = &mut results[..] {
            return std::mem::take(only);
        }
        let mut all: Vec<_> =
            partitions.iter().flatten().zip(results.into_iter().flatten()).collect();
        all.sort_unstable_by_key(|(at, _)| **at);
        all.into_iter().map(|(_, result)| result).collect()
    })
}
