//! The client of Elacsym's commands and applications. It makes the calls of the HTTP API, on a server or on a router in this process.
//!
//! Owns: paths, the types of replies, refusals as errors, retries, pages and the wait for operations. Must not know: the engine, or
//! what a command prints. Read `client.rs` first, then `namespace.rs`.
//!
//! A request's body, and a reply that callers print or send back, are JSON values, so that the fields of a newer server pass through.

mod admin;
mod client;
mod collection;
mod http;
mod namespace;
mod pages;
mod refusal;
mod replies;
pub mod retry;
mod search;
#[cfg(test)]
mod tests;
mod transport;

use elacsym_store::runtime;
use elacsym_types::{error, types};

pub use self::admin::Admin;
pub use self::client::Client;
pub use self::collection::Collection;
pub use self::http::HttpTransport;
pub use self::namespace::{Load, Namespace};
pub use self::pages::{Page, Pages};
pub use self::refusal::{allowed_rows, exceeds_batch_size, if_found};
pub use self::replies::{Alias, Backups, QueryReply, WriteReply};
pub use self::search::search_options;
pub use self::transport::{Body, Request, Response, Transport};
