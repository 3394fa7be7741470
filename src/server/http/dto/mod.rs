//! The wire format: request bodies to typed requests, results to JSON. turbopuffer's vocabulary stops here.
//!
//! Owns: field names, shapes and their validation errors. Must not know: the engine, status codes, axum. Read `write.rs` first,
//! and `json.rs` for error reporting.

mod aggregate;
pub(super) mod bulk;
pub(super) mod by_filter;
pub(super) mod compaction;
mod compute;
mod condition;
mod escapes;
pub(super) mod fields;
mod full_text;
pub(super) mod json;
pub(super) mod multi;
pub(super) mod namespace;
mod not_json;
mod numbers;
mod other_names;
pub(super) mod query;
pub(super) mod rank;
pub(super) mod recall;
pub(super) mod reply;
pub(super) mod rows;
pub(super) mod schema;
mod score;
pub(super) mod settings;
mod shared;
pub(super) mod value;
pub(super) mod write;
pub(super) mod written;

#[cfg(test)]
mod tests;
