//! Connects each operation's messages with its typed request and answer, and encodes requests that
//! nodes forward.

use bytes::{Bytes, BytesMut};
use prost::Message;
use stator_model::api::{self, Access, Answer, OperationKind, Request};
use stator_model::error::{Applied, Error, ErrorKind, Result};

use crate::capacity::{CapacityRequest, CapacityResponse};
use crate::convert::needs_other_method;
use crate::peer::v1::Operation;
use crate::v1;

/// Whether a request can change data. This decides whether a failed request may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The request only reads, so it has changed nothing if it fails.
    Read,
    /// The request writes. If it fails, it may still have been applied, unless the error says that
    /// it was not.
    Write,
}

/// An operation of [`stator_model::api`] with its messages. Use it for code that works for all
/// operations.
pub trait WireOperation:
    api::Operation + TryFrom<Self::RequestMessage, Error = Error> + Sized
{
    /// The message of the request in `stator.v1`.
    type RequestMessage: Message + CapacityRequest + Default + 'static;
    /// The message of the answer in `stator.v1`.
    type ResponseMessage: Message
        + CapacityResponse
        + Default
        + From<Self::Answer>
        + TryInto<Self::Answer, Error = Error>
        + 'static;

    /// Returns the encoded length of a request.
    #[must_use]
    fn request_bytes(request: &Self::RequestMessage) -> usize {
        request.encoded_len()
    }

    /// Returns the encoded length of an answer.
    #[must_use]
    fn answer_bytes(answer: &Self::ResponseMessage) -> usize {
        answer.encoded_len()
    }
}

impl Effect {
    /// Returns whether the request reads or writes.
    #[must_use]
    pub const fn of(request: &Request) -> Self {
        Self::of_access(request.kind().access())
    }

    /// Returns whether an operation with this access reads or writes.
    #[doc(hidden)]
    #[must_use]
    pub const fn of_access(access: Access) -> Self {
        if access.writes() { Self::Write } else { Self::Read }
    }
}

macro_rules! operations {
    (
        typed { $(
            $(#[$doc:meta])* $name:ident -> $answer:ident $facts:tt {
                handler: $part:ident.$handler:ident $(($extra:expr))?,
                messages: $request:ident -> $response:ident,
                rpc: $rpc:tt, peer_id: [$($id:ident)?], $(http: $http:tt,)?
            }
        )* }
    ) => {
        $(
            impl WireOperation for api::$name {
                type RequestMessage = v1::$request;
                type ResponseMessage = v1::$response;
            }
        )*

        impl Effect {
            /// Returns whether the operation reads or writes. An unspecified operation counts as a
            /// write.
            #[must_use]
            pub const fn of_operation(operation: Operation) -> Self {
                match operation {
                    $($(Operation::$id => Self::of_access(OperationKind::$name.access()),)?)*
                    Operation::Unspecified | Operation::Transaction | Operation::CloseTime => Self::Write,
                    Operation::ConfirmIndex | Operation::ReadBundle | Operation::Terms => Self::Read,
                    Operation::WriteBundle | Operation::JoinTrigger => Self::Write,
                }
            }
        }

        /// Returns the operation of a request. `Unspecified` if it has no id between nodes.
        #[must_use]
        pub const fn operation_of(request: &Request) -> Operation {
            match request {
                $($(Request::$name(_) => Operation::$id,)?)*
                _ => Operation::Unspecified,
            }
        }

        /// Encodes a request, and returns its operation.
        ///
        /// # Errors
        /// `UnknownOperationException` if this version does not support the operation.
        pub fn encode_request(request: Request) -> Result<(Operation, Bytes)> {
            let mut bytes = BytesMut::new();
            put_request(request, &mut bytes).map(|operation| (operation, bytes.freeze()))
        }

        /// Appends an encoded request, and returns its operation.
        ///
        /// # Errors
        /// The errors of [`encode_request`].
        pub fn put_request(request: Request, out: &mut BytesMut) -> Result<Operation> {
            match request {
                $($(Request::$name(request) => {
                    put(&to_message::<v1::$request, _>(request)?, out);
                    Ok(Operation::$id)
                })?)*
                other => Err(unknown(other.operation())),
            }
        }

        /// Decodes a request that [`encode_request`] encoded.
        ///
        /// # Errors
        /// `ValidationException` if the bytes are invalid, `UnknownOperationException` if the
        /// operation is unspecified.
        pub fn decode_request(operation: Operation, bytes: Bytes) -> Result<Request> {
            match operation {
                $($(Operation::$id => {
                    let message = v1::$request::decode(bytes).map_err(|e| malformed(&e))?;
                    Ok(api::$name::try_from(message)?.into())
                })?)*
                Operation::Unspecified | Operation::Transaction | Operation::CloseTime | Operation::JoinTrigger
                | Operation::ReadBundle | Operation::WriteBundle | Operation::ConfirmIndex | Operation::Terms => {
                    Err(unknown(operation.as_str_name()))
                }
            }
        }

        /// Encodes an answer.
        ///
        /// # Errors
        /// `UnknownOperationException` if this version does not support the operation.
        pub fn encode_answer(answer: Answer) -> Result<Bytes> {
            let mut bytes = BytesMut::new();
            put_answer(answer, &mut bytes).map(|()| bytes.freeze())
        }

        /// Appends an encoded answer.
        ///
        /// # Errors
        /// The errors of [`encode_answer`].
        pub fn put_answer(answer: Answer, out: &mut BytesMut) -> Result<()> {
            match answer {
                $(Answer::$name(answer) => put(&v1::$response::from(answer), out),)*
                _ => return Err(unknown("answer")),
            }
            Ok(())
        }

        /// Decodes an answer that [`encode_answer`] encoded.
        ///
        /// # Errors
        /// `InternalServerError` if the bytes are invalid. The request may have been applied.
        pub fn decode_answer(operation: Operation, bytes: Bytes) -> Result<Answer> {
            match operation {
                $($(Operation::$id => {
                    let message = v1::$response::decode(bytes).map_err(|e| {
                        malformed_answer(&e)
                    })?;
                    Ok(Answer::$name(message.try_into()?))
                })?)*
                Operation::Unspecified | Operation::Transaction | Operation::CloseTime | Operation::JoinTrigger
                | Operation::ReadBundle | Operation::WriteBundle | Operation::ConfirmIndex | Operation::Terms => {
                    Err(unknown(operation.as_str_name()))
                }
            }
        }
    };
}

stator_model::with_operations!(operations);

/// The short forms that have a gRPC method but no row.
macro_rules! short_forms {
    ($($form:ident: $request:ident -> $response:ident;)*) => { $(
        impl WireOperation for api::$form {
            type RequestMessage = v1::$request;
            type ResponseMessage = v1::$response;
        }
    )* };
}

short_forms! {
    CreateTableWithCopies: CreateTableWithCopiesRequest -> CreateTableResponse;
    CreateTableWithOptions: CreateTableWithOptionsRequest -> CreateTableResponse;
    UpdateVectorIndex: UpdateVectorIndexRequest -> VectorIndexesResponse;
}

/// Converts a request into the message of its row.
///
/// # Errors
/// `ValidationException` if the message lacks a field that the request uses. Only the requests that
/// create, import and change a table have such fields.
pub fn to_message<M: TryFrom<R>, R>(request: R) -> Result<M> {
    M::try_from(request).map_err(|_| needs_other_method())
}

/// Appends a message. A `BytesMut` grows as needed, so this cannot fail.
fn put(message: &impl Message, out: &mut BytesMut) {
    out.reserve(message.encoded_len());
    message.encode_raw(out);
}

fn unknown(operation: &str) -> Error {
    Error::new(ErrorKind::UnknownOperation, format!("Unknown operation {operation}"))
}

fn malformed(error: &prost::DecodeError) -> Error {
    Error::validation(format!("The request is not valid protobuf: {error}"))
}

fn malformed_answer(error: &prost::DecodeError) -> Error {
    Error::internal(format!("The answer is not valid protobuf: {error}"))
        .with_applied(Applied::Unknown)
}
