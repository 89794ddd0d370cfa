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
//! - [`json`]: items as JSON.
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
