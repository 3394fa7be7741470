//! Writes, single documents and bulk loads. Read `body.rs` first, then `rows.rs`.

pub mod body;
pub mod builder;
pub(crate) mod bulk;
pub(crate) mod by_filter;
pub(crate) mod condition;
pub mod documents;
pub(crate) mod envelope;
pub mod load;
mod position;
pub mod reply;
pub(crate) mod rows;
