//! Lookups in the text indexes of all parts: posting lists for scoring, and terms for the search box. Read `postings.rs` first.

mod codes;
pub(super) mod occurrences;
pub(super) mod postings;
mod terms;
pub(super) mod typos;
pub(super) mod variants;
