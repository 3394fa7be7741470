//! Schemas, metadata, settings and statistics of a namespace. Read `schema.rs` first.

pub mod compaction;
mod embed;
pub mod embeddings;
pub(crate) mod full_text;
pub mod metadata;
pub mod schema;
pub mod settings;
pub mod stats;
pub mod synonyms;
