//! The embedding API: all that a program can do to data.
//!
//! Owns: the builders of writes and queries, and the input limits that binding to a schema does not check. Must not know: HTTP,
//! the command line. Read `handle.rs` first; `batch.rs`, `reads.rs`, `feed.rs`, `history.rs`, `backups.rs` and `admin.rs` extend its
//! `Namespace`.

mod access;
mod admin;
mod aggregation;
mod attribute;
mod backups;
mod batch;
mod document;
mod embeddings;
mod feed;
mod filter;
mod handle;
mod history;
mod hit;
mod idempotency;
mod load;
mod options;
mod page;
mod query;
mod read_options;
mod reads;
#[cfg(test)]
mod tests;
mod validate;
mod write;

pub use self::aggregation::{Aggregation, aggregate};
pub use self::attribute::Attribute;
pub use self::backups::Backups;
pub use self::batch::Operation;
pub use self::document::{Document, Literal};
pub use self::feed::Feed;
pub use self::filter::Filter;
pub use self::handle::{Elacsym, Namespace};
pub use self::hit::Hit;
pub use self::options::Options;
pub use self::page::{Group, Groups, Page};
pub use self::query::{
    Query, asc, bm25, desc, hybrid, nearest, nearest_text, order_by, scan, search, search_with,
};
pub use self::read_options::{at_snapshot, at_time};
pub use self::write::Write;
