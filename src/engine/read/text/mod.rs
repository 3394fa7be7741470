//! Lookups in the text indexes of all parts: posting lists for scoring, and terms for typo correction. Read `postings.rs` first.

pub(super) mod postings;
pub(super) mod typos;
