//! Serves a gRPC service from a table of its methods.
//!
//! tonic's code is compiled once for each kind of [`Method`]. A row of a table only decodes the
//! request, calls the handler, and wraps the answer.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Ready, ready};
use futures::stream::BoxStream;
use stator_model::key::hash64;
use stator_proto::metadata::ATTEMPT;
use stator_proto::rpc::{self, MessageOptions, Outbound, RawCodec};
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, ServerStreamingService, StreamingService, UnaryService};
use tonic::{Request, Response, Status, Streaming};

/// A handler that is running.
pub type Answering<T> = BoxFuture<'static, Result<Response<T>, Status>>;
/// The messages of a streaming response.
pub type Messages = BoxStream<'static, Result<Outbound, Status>>;
/// The methods of a service, by their names in the generated code, such as `put_item`.
pub type Methods<S> = &'static [(&'static str, Method<S>)];

type UnaryFn<S> = fn(Arc<S>, Request<Bytes>) -> Result<Answering<Outbound>, Status>;
type ServerStreamFn<S> = fn(&S, Request<Bytes>) -> Result<Response<Messages>, Status>;
type ClientStreamFn<S> = fn(Arc<S>, Request<Streaming<Bytes>>) -> Answering<Messages>;

/// The function that answers a method of the service `S`.
pub enum Method<S> {
    Unary(UnaryFn<S>),
    /// The request is one message, and the response is a stream.
    ServerStream(ServerStreamFn<S>),
    /// The request is a stream. A response of one message is a stream, too.
    ClientStream(ClientStreamFn<S>),
}

/// The hash of a request's encoded message. Calls that have a number of an attempt get it as an
/// extension.
#[derive(Clone)]
pub(super) struct MessageHash(pub(super) [u8; 8]);

impl MessageHash {
    pub(super) fn of(message: &[u8]) -> Self {
        Self(hash64(message).to_be_bytes())
    }
}

/// Decodes the message of a request.
pub(super) fn decode<T: prost::Message + Default>(
    request: Request<Bytes>,
) -> Result<Request<T>, Status> {
    let (metadata, mut extensions, message) = request.into_parts();
    if metadata.contains_key(ATTEMPT) {
        extensions.insert(MessageHash::of(&message));
    }
    Ok(Request::from_parts(metadata, extensions, rpc::decode(message)?))
}

/// Makes a [`Method::Unary`] of an `async fn` that takes and returns protobuf messages.
macro_rules! unary {
    ($service:ty, $handler:expr) => {
        $crate::listener::grpc::Method::<$service>::Unary(|service, request| {
            let request = $crate::listener::grpc::decode(request)?;
            Ok(futures::FutureExt::boxed(async move {
                let response = $handler(&service, request).await;
                response.map(|it| it.map(stator_proto::rpc::Outbound::new))
            }))
        })
    };
}
pub(super) use unary;

/// A gRPC service. It takes its name from `N`, the generated server that it replaces.
#[derive(Clone)]
pub struct TableServer<N> {
    table: Arc<Table>,
    name: PhantomData<fn() -> N>,
}

impl<N: NamedService> TableServer<N> {
    pub fn new<S: Send + Sync + 'static>(
        service: &Arc<S>,
        methods: Methods<S>,
        options: MessageOptions,
    ) -> Self {
        let mut handlers = BTreeMap::new();
        for (name, method) in methods {
            handlers.insert(rpc::path(N::NAME, name), Handler::new(Arc::clone(service), method));
        }
        Self { table: Arc::new(Table { handlers, options }), name: PhantomData }
    }
}

impl<N: NamedService> NamedService for TableServer<N> {
    const NAME: &'static str = N::NAME;
}

type Responding = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

impl<N> Service<http::Request<Body>> for TableServer<N> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Responding;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: http::Request<Body>) -> Responding {
        self.table.respond(call)
    }
}

struct Table {
    /// By path.
    handlers: BTreeMap<String, Handler>,
    options: MessageOptions,
}

impl Table {
    fn respond(&self, call: http::Request<Body>) -> Responding {
        let Some(handler) = self.handlers.get(call.uri().path()).cloned() else {
            return ready(Ok(Status::unimplemented("").into_http())).boxed();
        };
        let mut grpc = Grpc::new(RawCodec)
            .max_decoding_message_size(self.options.received_max)
            .max_encoding_message_size(self.options.sent_max);
        if self.options.uses_gzip {
            grpc = grpc.accept_compressed(CompressionEncoding::Gzip);
        }
        match handler {
            Handler::Unary(it) => async move { Ok(grpc.unary(it, call).await) }.boxed(),
            Handler::ServerStream(it) => {
                async move { Ok(grpc.server_streaming(it, call).await) }.boxed()
            }
            Handler::ClientStream(it) => async move { Ok(grpc.streaming(it, call).await) }.boxed(),
        }
    }
}

/// A [`Method`] together with its service.
#[derive(Clone)]
enum Handler {
    Unary(Unary),
    ServerStream(ServerStream),
    ClientStream(ClientStream),
}

impl Handler {
    fn new<S: Send + Sync + 'static>(service: Arc<S>, method: &Method<S>) -> Self {
        match *method {
            Method::Unary(answer) => Self::Unary(Unary(Arc::new(move |request| {
                let answering = answer(Arc::clone(&service), request);
                answering.unwrap_or_else(|status| ready(Err(status)).boxed())
            }))),
            Method::ServerStream(answer) => {
                Self::ServerStream(ServerStream(Arc::new(move |request| {
                    ready(answer(&service, request))
                })))
            }
            Method::ClientStream(answer) => {
                Self::ClientStream(ClientStream(Arc::new(move |request| {
                    answer(Arc::clone(&service), request)
                })))
            }
        }
    }
}

type SharedFn<Q, F> = Arc<dyn Fn(Request<Q>) -> F + Send + Sync>;
type StreamResult = Result<Response<Messages>, Status>;

#[derive(Clone)]
struct Unary(SharedFn<Bytes, Answering<Outbound>>);

impl UnaryService<Bytes> for Unary {
    type Response = Outbound;
    type Future = Answering<Outbound>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.0)(request)
    }
}

#[derive(Clone)]
struct ServerStream(SharedFn<Bytes, Ready<StreamResult>>);

impl ServerStreamingService<Bytes> for ServerStream {
    type Response = Outbound;
    type ResponseStream = Messages;
    type Future = Ready<StreamResult>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.0)(request)
    }
}

#[derive(Clone)]
struct ClientStream(SharedFn<Streaming<Bytes>, Answering<Messages>>);

impl StreamingService<Bytes> for ClientStream {
    type Response = Outbound;
    type ResponseStream = Messages;
    type Future = Answering<Messages>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        (self.0)(request)
    }
}
