//! Checks the identities of other nodes, and records their objections to this one.
//! [`introduction`](super::introduction) defines an identity.
use std::sync::atomic::Ordering;

use stator_consensus::NodeId;

use super::introduction::{
    CallerIdentity, OTHER_DIRECTORY, OTHER_NODE, REMOVED, Rejection, STALE, same_founders,
};
use super::runs::{Phase, Refusal};
use super::{Failed, Peers};

impl Peers {
    /// Stores the error of a failed call if it is an identity rejection, and otherwise clears the
    /// node's stored identity error. Returns the text to report.
    pub(super) fn record_failure(&self, node: NodeId, failed: &Failed) -> String {
        let why = &failed.message;
        let identity_errors = failed.refusal.as_deref().map(|reason| match reason {
            OTHER_NODE => format!("the address of node {node} belongs to another node: {why}"),
            _ => format!("node {node} refuses this node: {why}"),
        });
        match failed.refusal.as_deref() {
            Some(OTHER_DIRECTORY) => self.id_taken.store(true, Ordering::Release),
            Some(STALE) => {
                self.runs.enter(Phase::Refused(Refusal { by: node, lost_run: failed.lost_run }));
            }
            Some(REMOVED) => self.revoke(self.own.node),
            _ => {}
        }
        self.set_identity_error(node, identity_errors.clone());
        identity_errors.unwrap_or_else(|| why.clone())
    }

    /// Sets or clears the current identity error at a node's address.
    pub(super) fn set_identity_error(&self, node: NodeId, why: Option<String>) {
        let mut identity_errors = self.identity_errors.lock();
        let Some(why) = why else {
            identity_errors.remove(&node);
            return;
        };
        if identity_errors.get(&node) != Some(&why) {
            tracing::warn!("{why}");
            identity_errors.insert(node, why);
        }
    }

    /// Checks that the server that accepted a stream is `node`. If so, marks the node as connected
    /// and returns true.
    ///
    /// The address may lead to a different node, whose incarnation must not be stored for this id.
    /// Such a node usually rejects the stream itself, but it cannot if it has the same id and the
    /// call names no incarnation.
    pub(super) fn check_acceptor(
        &self,
        node: NodeId,
        address: &str,
        from: Option<(NodeId, u64)>,
    ) -> bool {
        let acceptor = match from {
            Some((other, _)) if other != node => format!("node {other}"),
            Some((_, incarnation)) if !self.has_directory(node, incarnation) => {
                "a node with another data directory".to_owned()
            }
            Some(_) => {
                self.set_identity_error(node, None);
                self.connected.lock().insert(node);
                return true;
            }
            None => "a server that does not identify itself as a node".to_owned(),
        };
        let why = format!("the address {address} of node {node} leads to {acceptor}");
        self.set_identity_error(node, Some(why));
        false
    }

    /// Whether `incarnation` identifies the data directory of `node`. If no incarnation is expected
    /// yet, `accept_founder` decides.
    fn has_directory(&self, node: NodeId, incarnation: u64) -> bool {
        match self.expected(node) {
            Some(known) => known == incarnation,
            None => self.accept_founder(node, incarnation),
        }
    }

    /// Pins each founding node to the incarnation that it last presented, so that a different one
    /// is rejected.
    pub fn fix_founders(&self) {
        // Hold the lock, so that a concurrent `accept_founder` cannot replace an incarnation after
        // this returns.
        let _guard = self.founders_seen.lock();
        self.founders_fixed.store(true, Ordering::Release);
    }

    /// Whether another node has rejected this one because this node's id belongs to a different
    /// data directory.
    pub fn is_id_taken(&self) -> bool {
        self.id_taken.load(Ordering::Acquire)
    }

    /// The errors of nodes that reject this node's identity or are not at their addresses.
    pub fn identity_errors(&self) -> Vec<String> {
        let identity_errors = self.identity_errors.lock();
        identity_errors.values().cloned().collect()
    }

    /// Sets the incarnation of a node's data directory, as the catalog or `node.toml` knows it.
    pub fn set_incarnation(&self, node: NodeId, incarnation: u64) {
        self.expected.write().insert(node, incarnation);
    }

    /// Returns the incarnation of a node's data directory as recorded in the catalog or
    /// `node.toml`.
    pub(super) fn expected(&self, node: NodeId) -> Option<u64> {
        self.expected.read().get(&node).copied()
    }

    /// Checks the identity of a node that calls, and whether the call is for this node.
    ///
    /// # Errors
    /// The caller is not a known member, its identity does not match, or the call is for another
    /// node.
    pub fn admit(&self, caller: &CallerIdentity<'_>) -> Result<NodeId, Rejection> {
        let node = caller.node;
        let theirs = caller.cluster_id;
        match self.cluster_id().filter(|_| !theirs.is_empty()) {
            Some(ours) if ours == theirs => {}
            Some(ours) => return Err(Rejection::OtherCluster { theirs: theirs.to_owned(), ours }),
            // The caller or this node does not know the cluster's id yet, so compare their lists of
            // founding nodes.
            None if same_founders(self.own.founders_text(), caller.founders) => {}
            None => {
                return Err(Rejection::OtherFounders {
                    theirs: caller.founders.to_owned(),
                    ours: self.own.founders_text().to_owned(),
                });
            }
        }
        if let Some((meant, directory)) = caller.to
            && (meant != self.own.node || directory.is_some_and(|it| it != self.own.incarnation))
        {
            return Err(Rejection::OtherNode { meant, own: self.own.node });
        }
        if node.0 == 0 || node == self.own.node {
            return Err(Rejection::NotAMember(node));
        }
        if self.is_removed(node) {
            return Err(Rejection::Removed(node));
        }
        let is_founder =
            usize::try_from(node.0).is_ok_and(|number| number <= self.own.founders().count());
        match self.expected(node) {
            Some(known) if known == caller.incarnation => Ok(node),
            Some(_) => Err(Rejection::OtherDirectory(node)),
            None if !is_founder => Err(Rejection::NotAMember(node)),
            None if self.accept_founder(node, caller.incarnation) => Ok(node),
            None => Err(Rejection::Twin(node)),
        }
    }

    /// Records a founding node's incarnation, and returns whether it is accepted. After
    /// `fix_founders`, it must match the one already recorded.
    fn accept_founder(&self, node: NodeId, incarnation: u64) -> bool {
        let mut founders_seen = self.founders_seen.lock();
        let known = founders_seen.entry(node).or_insert(incarnation);
        if !self.founders_fixed.load(Ordering::Acquire) {
            *known = incarnation;
        }
        *known == incarnation
    }

    /// The incarnation of a node's data directory, if any is known.
    pub fn incarnation(&self, node: NodeId) -> Option<u64> {
        let founders_seen = || self.founders_seen.lock().get(&node).copied();
        self.expected(node).or_else(founders_seen)
    }
}
