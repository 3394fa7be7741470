//! The service: every operation that a protocol can offer, behind the rules that guard it.
//!
//! Owns: the engine, which nothing outside reaches; the order of checks; the memory of bodies. Must not know: routes, headers,
//! status codes. Read `caller.rs` first, then `tenant.rs`.
//!
//! Operations return boxed futures, so that they are compiled here once and not again in each adapter.

mod action;
mod admin;
mod aliases;
mod caller;
mod composition;
mod distributed;
mod embedded;
mod embeddings;
mod erasure;
mod feed;
mod history;
mod import;
mod manager;
mod namespace;
mod node;
mod payload;
mod peers;
mod queries;
mod records;
mod response;
mod tenant;
#[cfg(test)]
mod tests;
mod writes;

pub use action::Action;
pub use admin::{Operator, Owner};
pub use caller::Caller;
pub use embedded::EmbeddedService;
pub use feed::Feed;
pub use manager::Namespaces;
pub use node::{NodeHealth, Service, ServiceParts};
pub use payload::{Body, Payload, Reservation};
pub use peers::PeerCaller;
pub use tenant::Tenant;

/// An operation in progress.
type Call<'a, T> = futures::future::BoxFuture<'a, crate::error::Result<T>>;
