//! Lookups in the text indexes of all parts: posting lists for scoring, and terms for the search box. Read `postings.rs` first.

pub(super) mod postings;
mod terms;
pub(super) mod typos;
pub(super) mod variants;
