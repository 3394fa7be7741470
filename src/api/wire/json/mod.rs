//! The reader of JSON bodies, and the field types that requests share. Read `reader.rs` first, then `fields.rs`.

pub(crate) mod common;
pub(crate) mod escapes;
pub(crate) mod fields;
pub(crate) mod numbers;
pub(crate) mod other_names;
pub mod reader;
pub(crate) mod syntax;
pub(crate) mod value;
