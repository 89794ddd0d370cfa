//! Completes the transactions that nobody else completes, and deletes old tokens, in the partitions
//! that this node leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use stator_consensus::GroupId;
use stator_storage::partition::transactions::{AttemptId, CommitRecord, Step, tokens};

use super::{TOKEN_LIFE, TransactionEvent, Transactions};
use crate::{Replica, Resources};

/// The pause between two passes. What two passes have seen is old.
const INTERVAL: Duration = Duration::from_secs(1);

/// How long a step of a pass may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// How many attempts of one partition are completed at the same time.
const ATTEMPTS_AT_ONCE: usize = 64;

/// The pause between two searches for old tokens. Each search reads all tokens.
const TOKEN_INTERVAL: Duration = Duration::from_secs(300);

/// The first search comes early, because a program with an embedded database may not run long.
const FIRST_TOKEN_PAUSE: Duration = Duration::from_secs(5);

/// The attempts that had locks or a commit record at the last pass.
type Seen = BTreeSet<(GroupId, AttemptId)>;

impl Transactions {
    /// Releases old locks and deletes old commit records, until the task is cancelled.
    pub async fn sweep(self, node: Arc<Resources>) {
        let mut seen = Seen::new();
        loop {
            self.runtime.sleep(INTERVAL).await;
            let before = std::mem::take(&mut seen);
            let (mut sweeps, mut old_locks) = (Vec::new(), 0);
            for replica in node.replicas.matching(|replica| replica.locks.has_records()) {
                let mut is_old = |attempt| {
                    seen.insert((replica.spec.group, attempt));
                    before.contains(&(replica.spec.group, attempt))
                };
                let (mut owners, mut commits) = (replica.locks.owners(), replica.locks.commits());
                owners.retain(|(owner, _)| is_old(owner.attempt));
                commits.retain(|(attempt, _)| is_old(*attempt));
                old_locks += owners.iter().map(|(_, locks)| locks).sum::<usize>();
                self.rotate(&mut owners);
                let this = &self;
                sweeps.push(async move {
                    let (replica, deadline_ns) = (&replica, this.after(STEP_TIMEOUT));
                    let resolve = |(owner, _)| async move {
                        drop(this.resolve(replica, &owner, deadline_ns).await);
                    };
                    futures::stream::iter(owners)
                        .for_each_concurrent(ATTEMPTS_AT_ONCE, resolve)
                        .await;
                    this.finish_commits(replica, commits).await;
                });
            }
            self.service.record(TransactionEvent::OldLocks(old_locks));
            join_all(sweeps).await;
        }
    }

    /// Lets each pass begin elsewhere, so that attempts with an unreachable partition cannot use up
    /// the time of all passes.
    fn rotate<T>(&self, attempts: &mut [T]) {
        let first = (self.now_ns() / 1000).checked_rem(attempts.len() as u64).unwrap_or(0);
        attempts.rotate_left(usize::try_from(first).unwrap_or(0));
    }

    /// Finishes committed attempts, and deletes the records of all finished ones.
    pub(super) async fn finish_commits(
        &self,
        home: &Replica,
        mut commits: Vec<(AttemptId, Arc<CommitRecord>)>,
    ) {
        let until_ns = self.after(STEP_TIMEOUT);
        commits.retain(|(attempt, _)| !home.locks.is_finished(*attempt));
        self.rotate(&mut commits);
        let complete = |(attempt, record): (AttemptId, Arc<CommitRecord>)| async move {
            if self.now_ns() < until_ns {
                self.complete(home, record.places.clone(), attempt, Some(record.time)).await;
            }
        };
        futures::stream::iter(commits).for_each_concurrent(ATTEMPTS_AT_ONCE, complete).await;
        let until_ns = self.after(STEP_TIMEOUT);
        while home.locks.has_finished()
            && self.step(home, Step::Forget(Vec::new(), 0), until_ns).await.is_ok()
        {}
    }

    /// Deletes old tokens, until the task is cancelled.
    pub async fn forget_tokens(self, node: Arc<Resources>) {
        let mut pause = FIRST_TOKEN_PAUSE;
        loop {
            self.runtime.sleep(std::mem::replace(&mut pause, TOKEN_INTERVAL)).await;
            for replica in node.leaders() {
                self.forget_tokens_of(&node, &replica).await;
            }
        }
    }

    /// Deletes the old tokens of a partition. After a failure, the next search finds the rest.
    async fn forget_tokens_of(&self, node: &Resources, replica: &Replica) -> Option<()> {
        let before_ms = self.service.older_than(TOKEN_LIFE)?;
        let mut left = Some(replica.spec.ranges().tokens);
        while let Some(range) = left {
            let (engine, count) = (node.engine.clone(), node.batches.tombstones);
            let read = move || tokens::expired(engine.as_ref(), range, before_ms, count);
            let keys;
            (keys, left) = self.runtime.run_blocking(read).await.ok()?.ok()?;
            if !keys.is_empty() {
                let step = Step::Forget(keys, before_ms);
                self.step(replica, step, self.after(STEP_TIMEOUT)).await.ok()?;
            }
        }
        Some(())
    }
}
