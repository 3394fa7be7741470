//! The package `elacsym.v1`: handlers in `search.rs`, `bulk.rs` and `admin.rs`, conversions in the other files.

pub(super) mod admin;
pub(super) mod bulk;
mod filter;
mod lines;
mod query;
mod results;
pub(super) mod search;
mod value;
mod write;
