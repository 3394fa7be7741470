//! The gRPC adapter: methods to operations of the service, errors to statuses.
//!
//! Owns: the method table, messages, deadlines. Must not know: the engine. Read `methods.rs` first, then `call.rs` and
//! `v1/search.rs`. Requests become the fields of the JSON format, so that one parser checks both; documents and rows bypass it.

mod call;
mod dispatch;
mod frames;
mod health;
mod json;
mod methods;
pub mod proto;
#[cfg(feature = "qdrant")]
pub mod qdrant;
mod reflection;
mod shape;
mod status;
mod v1;
mod vecstore;

pub use dispatch::router;
