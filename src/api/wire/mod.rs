//! The wire format: request bodies to typed requests, results to JSON. turbopuffer's vocabulary stops here.
//!
//! Owns: field names, shapes and their validation errors. Must not know: the engine, status codes, any transport. Read `json/`
//! first, then `write/`. Doc comments on request and response types are published in the OpenAPI document. Response fields are
//! serialized in declaration order.

pub mod admin;
pub mod byte_stream;
pub(crate) mod encryption;
pub mod history;
pub mod iceberg;
pub mod idempotency;
pub mod json;
pub mod namespace;
pub mod operation;
pub mod parameters;
pub mod query;
mod sharding;
pub mod status;
#[cfg(test)]
mod tests;
pub mod vecstore;
pub mod write;
