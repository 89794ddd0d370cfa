//! The traits through which `diskann` reads and writes [`Nodes`]. No method waits or fails.

use std::convert::Infallible;

use diskann::graph::AdjacencyList;
use diskann::graph::glue::{
    CopyIds, HybridPredicate, InplaceDeleteStrategy, InsertStrategy, PruneAccessor, PruneStrategy,
    SearchAccessor, SearchStrategy,
};
use diskann::graph::workingset::View;
use diskann::provider::{
    DataProvider, DefaultContext, Delete, ElementStatus, HasId, NeighborAccessor,
    NeighborAccessorMut, NoopGuard, SetElement,
};
use diskann::{ANNError, ANNResult};
use diskann_utils::reborrow::Copied;
use diskann_vector::DistanceFunction;

use super::MAX_LINKS;
use super::nodes::{Nodes, Point};
use crate::quantized::Code;

impl DataProvider for Nodes {
    type Context = DefaultContext;
    type InternalId = u32;
    type ExternalId = u32;
    type Error = ANNError;
    type Guard = NoopGuard<u32>;

    fn to_internal_id(&self, _: &DefaultContext, node: &u32) -> ANNResult<u32> {
        Ok(*node)
    }

    fn to_external_id(&self, _: &DefaultContext, node: u32) -> ANNResult<u32> {
        Ok(node)
    }
}

/// A node has its vector before the library inserts it.
impl SetElement<u32> for Nodes {
    type SetError = ANNError;

    async fn set_element(&self, _: &DefaultContext, _: &u32, node: u32) -> ANNResult<Self::Guard> {
        Ok(NoopGuard::new(node))
    }
}

/// A node stays linked during its deletion, because the library must find the links to it.
impl Delete for Nodes {
    async fn delete(&self, _: &DefaultContext, _: &u32) -> ANNResult<()> {
        Ok(())
    }

    async fn release(&self, _: &DefaultContext, _: u32) -> ANNResult<()> {
        Ok(())
    }

    async fn status_by_internal_id(
        &self,
        _: &DefaultContext,
        node: u32,
    ) -> ANNResult<ElementStatus> {
        Ok(if self.is_linked(node) { ElementStatus::Valid } else { ElementStatus::Deleted })
    }

    async fn status_by_external_id(
        &self,
        context: &DefaultContext,
        node: &u32,
    ) -> ANNResult<ElementStatus> {
        self.status_by_internal_id(context, *node).await
    }
}

/// Measures the distances of one search.
pub(super) struct Traversal<'a> {
    nodes: &'a Nodes,
    query: Point<'a>,
    /// The node that is being inserted or deleted. The search starts at its links, and skips it.
    subject: Option<u32>,
}

impl<'a> Traversal<'a> {
    fn around(nodes: &'a Nodes, node: u32) -> Self {
        Self { nodes, query: nodes.point(node), subject: Some(node) }
    }
}

impl HasId for Traversal<'_> {
    type Id = u32;
}

impl SearchAccessor for Traversal<'_> {
    async fn starting_points(&self) -> ANNResult<Vec<u32>> {
        let mut starts: Vec<u32> = self.nodes.starts().collect();
        if let Some(subject) = self.subject {
            starts.extend(self.nodes.links(subject));
            starts.retain(|&node| node != subject);
            starts.sort_unstable();
            starts.dedup();
        }
        Ok(starts)
    }

    /// The starts are ordinary nodes, so they need no extra places among the candidates.
    async fn num_starting_points(&self) -> ANNResult<usize> {
        Ok(0)
    }

    async fn start_point_distances<F>(&mut self, mut report: F) -> ANNResult<()>
    where
        F: FnMut(u32, f32) + Send,
    {
        for node in self.starting_points().await? {
            report(node, self.nodes.distance(self.query, node));
        }
        Ok(())
    }

    async fn expand_beam<I, P, F>(&mut self, beam: I, mut is_new: P, mut report: F) -> ANNResult<()>
    where
        I: Iterator<Item = u32> + Send,
        P: HybridPredicate<u32> + Send + Sync,
        F: FnMut(u32, f32) + Send,
    {
        for node in beam {
            let (mut targets, mut count) = ([0; MAX_LINKS], 0);
            for target in self.nodes.links(node) {
                if Some(target) != self.subject && is_new.eval_mut(&target) {
                    self.nodes.prefetch(target);
                    targets[count] = target;
                    count += 1;
                }
            }
            for &target in &targets[..count] {
                report(target, self.nodes.distance(self.query, target));
            }
        }
        Ok(())
    }
}

/// Compares nodes with each other, and changes their links.
#[derive(Clone, Copy)]
pub(super) struct LinkEditor<'a>(&'a Nodes);

type CodedNode<'a> = Copied<(u32, Code<'a>)>;

impl HasId for LinkEditor<'_> {
    type Id = u32;
}

impl NeighborAccessor for LinkEditor<'_> {
    async fn get_neighbors(&mut self, node: u32, into: &mut AdjacencyList<u32>) -> ANNResult<()> {
        let mut list = into.resize(MAX_LINKS);
        let mut count = 0;
        for target in self.0.links(node) {
            list[count] = target;
            count += 1;
        }
        list.finish(count);
        Ok(())
    }
}

impl NeighborAccessorMut for LinkEditor<'_> {
    async fn set_neighbors(&mut self, node: u32, targets: &[u32]) -> ANNResult<()> {
        self.0.set_links(node, targets.iter().copied());
        Ok(())
    }

    async fn append_vector(&mut self, node: u32, targets: &[u32]) -> ANNResult<()> {
        // This compacts the row in place: each link is read before its place is written.
        self.0.set_links(node, self.0.links(node).chain(targets.iter().copied()));
        Ok(())
    }
}

impl<'n> View<u32> for LinkEditor<'n> {
    type ElementRef<'a> = CodedNode<'n>;
    type Element<'a>
        = CodedNode<'n>
    where
        Self: 'a;

    fn get(&self, node: u32) -> Option<CodedNode<'n>> {
        Some(Copied((node, self.0.code(node))))
    }
}

impl DistanceFunction<CodedNode<'_>, CodedNode<'_>, f32> for LinkEditor<'_> {
    #[inline]
    fn evaluate_similarity(&self, a: CodedNode<'_>, b: CodedNode<'_>) -> f32 {
        let (nodes, (a, a_code), (b, b_code)) = (self.0, *a, *b);
        let score = || nodes.metric.score(nodes.vector(a), nodes.vector(b));
        nodes.estimator.distance(a_code, b_code, score)
    }
}

impl<'n> PruneAccessor for LinkEditor<'n> {
    type ElementRef<'a> = CodedNode<'n>;
    type Neighbors<'a>
        = Self
    where
        Self: 'a;
    type View<'a>
        = Self
    where
        Self: 'a;
    type Distance<'a>
        = Self
    where
        Self: 'a;

    fn neighbors(&mut self) -> Self {
        *self
    }

    async fn fill<I>(&mut self, _: I) -> ANNResult<(Self, Self)>
    where
        I: ExactSizeIterator<Item = u32> + Clone + Send + Sync,
    {
        Ok((*self, *self))
    }
}

/// Gives each operation of the library its [`Traversal`] or [`LinkEditor`].
#[derive(Clone, Copy)]
pub(super) struct Strategy;

impl<'a> SearchStrategy<'a, Nodes, Point<'a>> for Strategy {
    type SearchAccessor = Traversal<'a>;
    type SearchAccessorError = Infallible;

    fn search_accessor(
        &'a self,
        nodes: &'a Nodes,
        _: &'a DefaultContext,
        query: Point<'a>,
    ) -> Result<Traversal<'a>, Infallible> {
        Ok(Traversal { nodes, query, subject: None })
    }
}

impl<'a> SearchStrategy<'a, Nodes, Copied<u32>> for Strategy {
    type SearchAccessor = Traversal<'a>;
    type SearchAccessorError = Infallible;

    fn search_accessor(
        &'a self,
        nodes: &'a Nodes,
        _: &'a DefaultContext,
        node: Copied<u32>,
    ) -> Result<Traversal<'a>, Infallible> {
        Ok(Traversal::around(nodes, *node))
    }
}

impl<'a> InsertStrategy<'a, Nodes, u32> for Strategy {
    type SearchAccessor = Traversal<'a>;
    type SearchAccessorError = Infallible;
    type PruneStrategy = Self;

    fn insert_search_accessor(
        &'a self,
        nodes: &'a Nodes,
        _: &'a DefaultContext,
        node: u32,
    ) -> Result<Traversal<'a>, Infallible> {
        Ok(Traversal::around(nodes, node))
    }

    fn prune_strategy(&self) -> Self {
        Self
    }
}

impl PruneStrategy<Nodes> for Strategy {
    type PruneAccessor<'a> = LinkEditor<'a>;
    type PruneAccessorError = Infallible;

    fn prune_accessor<'a>(
        &'a self,
        nodes: &'a Nodes,
        _: &'a DefaultContext,
        _: usize,
    ) -> Result<LinkEditor<'a>, Infallible> {
        Ok(LinkEditor(nodes))
    }
}

impl InplaceDeleteStrategy<Nodes> for Strategy {
    type DeleteElement<'a> = Copied<u32>;
    type DeleteElementGuard = Copied<u32>;
    type DeleteElementError = Infallible;
    type DeleteSearchAccessor<'a> = Traversal<'a>;
    type PruneStrategy = Self;
    type SearchPostProcessor = CopyIds;
    type SearchStrategy = Self;

    fn prune_strategy(&self) -> Self {
        Self
    }

    fn search_strategy(&self) -> Self {
        Self
    }

    fn search_post_processor(&self) -> CopyIds {
        CopyIds
    }

    async fn get_delete_element<'a>(
        &'a self,
        _: &'a Nodes,
        _: &'a DefaultContext,
        node: u32,
    ) -> Result<Copied<u32>, Infallible> {
        Ok(Copied(node))
    }
}
