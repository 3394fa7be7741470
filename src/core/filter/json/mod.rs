//! Filters at the paths of JSON attributes.
//!
//! Owns: their meaning, and their translation to the terms of a value. Must not know: indexes, protocols. Read `test.rs` first,
//! then `terms.rs`.

mod operators;
mod terms;
mod test;
#[cfg(test)]
mod tests;

pub(super) use operators::{bind, parse_region};
pub use test::PathTest;
