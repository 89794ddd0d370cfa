//! The causes of errors, with their values.
//!
//! DynamoDB words some errors differently for each way to send a request: expressions, legacy
//! parameters or PartiQL. Code that chooses the words matches on the cause, never on the text. A
//! cause stays in its process: an error that another node raises needs an
//! [`ErrorCode`](super::ErrorCode).

use std::sync::Arc;

use crate::expr::ExpressionKind;

/// Why a request was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Cause {
    /// An expression is invalid.
    Expression { kind: ExpressionKind, problem: String },
    /// A placeholder, the name of an attribute or an option is invalid, whatever the table is.
    Parameter,
    /// Something is not an attribute value at all.
    NotAValue,
    /// A value has too many nesting levels.
    TooDeep,
    /// The text of a number is empty.
    EmptyNumber,
    /// The value of a key attribute is empty. `kind` is `string` or `binary`.
    EmptyKey { attribute: String, kind: &'static str },
    /// The value of a key is too long.
    KeyTooLong,
    /// A key attribute of an index has another type than the index. The types are DynamoDB's
    /// names, such as `S`.
    IndexKeyType { attribute: String, expected: &'static str, actual: &'static str },
    /// An update changes a key attribute.
    KeyUpdated { attribute: String },
    /// A statement that writes does not name a whole key.
    PartialKey,
    /// The filter of a query uses a key attribute.
    FilterOnKey { attribute: String },
    /// A request has a projection, and also selects something else.
    ProjectionWithSelect { selected: &'static str },
    /// A client has reached no node.
    NoNodeReached,
    /// A client has reached no node, and the TLS handshake with one has failed.
    /// `is_server_plain` says that the server seems to use no TLS at all.
    TlsHandshake { is_server_plain: bool },
    /// An HTTP server has answered a client, but not with gRPC.
    NotGrpc,
    /// A node lacks the key for an object of the backup store, or must not read a plain object.
    BackupKeys,
    /// A client has no endpoint, or an invalid one.
    Endpoint,
    /// A write may have been applied by a node that remembers its call `id`, so a numbered retry
    /// does not apply it again.
    RememberedCall { id: Arc<str> },
}
