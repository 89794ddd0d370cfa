//! The gRPC and lane APIs, as clients use them.

mod answer_size;
mod deadlines;
mod health_and_reflection;
mod lanes;
mod observability;
mod streaming_reads;
