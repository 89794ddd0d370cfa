//! The wire format of Stator: the `.proto` files, the generated code, and conversions from and to
//! [`stator_model::api`].
//!
//! - [`v1`]: the API for clients (`stator.v1`). [`peer::v1`]: the API between nodes
//!   (`stator.peer.v1`).
//! - [`convert`]: converts between messages and typed requests. [`operation`]: code that works for
//!   all operations.
//! - [`capacity`]: the consumed capacity in messages.
//! - [`lane`]: the protocol for small requests without HTTP/2.
//! - [`channel`]: the connections of gRPC clients.
//! - [`error`] and [`status`]: converts errors. [`metadata`]: the names of metadata.
//! - [`json`]: items as JSON. [`policy`]: the permissions of access keys as JSON.
//! - `access`: how a client connects, and with which key.
//! - [`FILE_DESCRIPTOR_SET`]: for server reflection.
//!
//! Without the feature `grpc`, the crate contains only messages and conversions, and no gRPC client
//! or server.
//!
//! # Items are bytes
//! The build script changes protobuf fields of type `Item` to `bytes`, which has the same wire
//! encoding. So a node can store and return items without decoding them. Singular fields are
//! `Option<Bytes>`, to distinguish a missing item from an empty one. [`stator_model::codec`]
//! encodes items by hand, and tests compare it with the generated [`v1::Item`] and
//! [`v1::AttributeValue`].

#[cfg(feature = "grpc")]
pub mod access;
pub mod capacity;
#[cfg(feature = "grpc")]
pub mod channel;
pub mod convert;
pub mod error;
pub mod json;
pub mod lane;
#[cfg(feature = "grpc")]
pub mod metadata;
pub mod operation;
pub mod policy;
#[cfg(feature = "grpc")]
#[doc(hidden)]
pub mod rpc;
#[cfg(feature = "grpc")]
pub mod status;

/// The encoded descriptors of all `.proto` files, for server reflection. Item fields have the type
/// `Item` here, although the generated code uses `Bytes`.
pub const FILE_DESCRIPTOR_SET: &[u8] =
    include_bytes!(concat!(env!("OUT_DIR"), "/stator_descriptor_set.bin"));

/// The API for clients: package `stator.v1`.
pub mod v1 {
    #![allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
    include!(concat!(env!("OUT_DIR"), "/stator.v1.rs"));
}

/// The API between nodes.
pub mod peer {
    /// Package `stator.peer.v1`.
    pub mod v1 {
        #![allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
        include!(concat!(env!("OUT_DIR"), "/stator.peer.v1.rs"));
    }
}

impl v1::NodeSecurity {
    /// Whether a certificate expires within two weeks of `now_ms`.
    #[must_use]
    pub const fn expires_soon(&self, now_ms: u64) -> bool {
        self.first_expiry_ms.saturating_sub(now_ms) < 14 * 24 * 3600 * 1000
    }
}

impl std::fmt::Debug for v1::KeyResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyResponse")
            .field("key", &self.key)
            .field("unconfirmed_node_ids", &self.unconfirmed_node_ids)
            .finish_non_exhaustive()
    }
}
