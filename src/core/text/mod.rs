//! Text analysis according to an attribute's settings, shared by indexing and queries.
//!
//! `char_filter.rs` normalises characters, `analyzer.rs` tokenizes, `grams.rs` handles scripts without spaces, and `derived.rs` adds
//! stems and parts. `spellings.rs` has the queries for those.
//!
//! Must not know: index storage, scoring. Language and Unicode rules come from the `alyze` crate; when upgrading it,
//! compare the tokens in `tests.rs` and increment `ANALYSIS_RULES` if any differ.

mod analyzer;
mod char_filter;
mod derived;
mod folding;
mod grams;
mod highlight;
mod json_words;
mod pieces;
mod query;
mod simplified;
pub mod spellings;
mod stopwords;
#[cfg(test)]
mod tests;

pub use crate::types::tokens::QueryTokens;
pub use analyzer::{Analyzer, POSITION_GAP, Token};
pub use char_filter::is_unspaced;
pub use folding::{accented_forms, has_other_spelling, push_folded};
pub use highlight::{
    Fragment, FragmentBy, FragmentOffsets, HighlightOptions, HighlightTerms, OffsetUnit, highlight,
};
pub use json_words::{TextUse, json_words};
pub use query::{TextQueryError, analyze_query, parse};
pub use stopwords::{is_stop_word, listed_stop_words};
