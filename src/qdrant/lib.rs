//! Qdrant's API as operations of the service: JSON of its REST interface in, and the `result` of its replies out.
//!
//! Owns: the meaning of its collections, points, filters and queries. Must not know: routes, status codes, the engine. Read
//! `operation.rs` first, then `collection.rs`.

#![expect(
    missing_debug_implementations,
    reason = "requests hold documents, which must stay out of logs"
)]

mod aliases;
mod bm25;
mod collection;
mod field;
mod filter;
mod memory;
mod name;
mod operation;
mod point;
mod query;
mod reads;
mod selection;
mod settings;
mod text;
mod updates;
mod vector;

use elacsym_engine::{error, rows, runtime, types};

pub use name::namespace_of;
pub use operation::{Operation, Request, describe_error, version};
pub use query::{Form, Matrix, Reply};
pub use updates::UpdateKind;
