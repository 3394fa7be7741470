//! Cuts the text of a file into chunks that are worth reading, and that a model reads whole. Pure.
//!
//! Owns: the structure of a text, the bounds of its chunks, and their attributes. Must not know: files, namespaces. Read
//! `document.rs` first, then `cut.rs`. `markdown.rs` and `code.rs` find the structure of those formats.

mod code;
mod cut;
mod document;
mod front_matter;
mod markdown;
pub mod row;
mod split;
#[cfg(test)]
mod tests;

pub use self::code::Syntax;
pub use self::cut::Chunk;
pub use self::document::{Document, Place};
pub use self::front_matter::{FrontMatter, Property, PropertyType};
pub use self::split::{ChunkSizes, Chunker};
