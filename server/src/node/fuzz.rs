//! Connects a fuzzer to a node.

use super::Node;
use crate::listener::FuzzService;

impl FuzzService {
    /// Opens a connection that shares its limits with no other one.
    ///
    /// # Errors
    /// The node cannot create its services.
    pub async fn open(node: &Node) -> Result<Self, String> {
        Self::connect(&node.inner, &node.entry).await
    }
}
