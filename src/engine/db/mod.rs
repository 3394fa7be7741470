//! The embedding API, and the assembly of an engine from its settings.
//!
//! Owns: start and shutdown, the builders of writes and queries, and the input limits that binding to a schema does not check.
//! Must not know: HTTP, the command line. Read `handle.rs` first, then `node.rs`.

mod attribute;
mod document;
mod filter;
mod handle;
mod hit;
mod load;
mod node;
mod options;
mod parts;
pub mod preflight;
mod query;
#[cfg(test)]
mod tests;
mod write;

pub use attribute::Attribute;
pub use document::{Document, Literal};
pub use filter::Filter;
pub use handle::{Elacsym, Namespace};
pub use hit::Hit;
pub use node::Node;
pub use options::Options;
pub use parts::Parts;
pub use query::{Query, asc, bm25, desc, hybrid, nearest, order_by, search};
pub use write::Write;
