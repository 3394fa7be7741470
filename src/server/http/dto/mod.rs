//! The wire format: request bodies to typed requests, results to JSON. turbopuffer's vocabulary stops here.
//!
//! Owns: field names, shapes and their validation errors. Must not know: the engine, status codes, axum. Read `fields.rs` first,
//! then `write.rs`, and `json.rs` for error reporting. Doc comments on request and response types are published in the OpenAPI
//! document. Response fields are serialized in declaration order.

mod aggregate;
pub(super) mod bulk;
mod by_filter;
mod common;
pub(super) mod compaction;
mod compute;
mod condition;
pub(super) mod copy;
pub(super) mod documents;
mod envelope;
mod escapes;
pub(super) mod estimate;
mod explanation;
mod fields;
mod full_text;
pub(super) mod history;
pub(super) mod json;
pub(super) mod keys;
mod limit;
pub(super) mod load;
pub(super) mod multi;
pub(super) mod namespace;
mod not_json;
mod numbers;
pub(super) mod operation;
mod options;
mod other_names;
mod point;
pub(super) mod query;
mod rank;
pub(super) mod recall;
pub(super) mod reply;
mod rows;
pub(super) mod schema;
mod score;
mod search;
pub(super) mod settings;
pub(super) mod stats;
pub(super) mod status;
pub(super) mod stream;
pub(super) mod subquery;
pub(super) mod tenants;
mod value;
pub(super) mod vecstore;
pub(super) mod views;
pub(super) mod write;
pub(super) mod written;

#[cfg(test)]
mod tests;
