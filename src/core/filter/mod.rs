//! Filters: parsing (JSON or SQL-like text), binding to a schema, evaluation into a row bitmap, and pruning by segment
//! statistics.
//!
//! Must not know: where rows are stored, who may see them. Read `eval.rs` first.

pub mod bind;
pub mod bound;
mod condition;
pub mod describe;
pub mod eval;
mod fuzzy;
pub mod glob;
mod json;
pub mod mask;
pub mod members;
mod numbers;
pub mod parse;
pub mod pattern;
pub mod prune;
mod sql;
pub mod tokens;

pub use bind::bind;
pub use bound::{BoundFilter, Columns, Comparison, Target};
pub use condition::parse_condition;
pub use eval::{eval, eval_with};
pub use json::PathTest;
pub use mask::RowMask;
pub use members::Members;
pub use parse::{is_operator, parse, parse_at, raw};
pub use pattern::Pattern;
pub use prune::{Verdict, prune};
pub use tokens::{Phrase, TokenTest};

#[cfg(test)]
mod tests;
