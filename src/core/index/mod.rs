//! Attribute indexes: the structures stored for each filterable attribute, which serve filtering, sorting and grouping without
//! reading documents.
//!
//! Owns: columns, term dictionaries and posting lists, with their encoding, verification and partial reads. No IO happens here:
//! callers fetch the requested byte ranges and pass them in ([`Pages`]).
//!
//! Must not know: IO, caches, which rows are deleted. Read `attribute.rs` first, then `select.rs`. Format:
//! `docs/format/attributes.md`. Rationale: `docs/decisions/0005-attribute-indexes-use-a-custom-format.md`.
#![deny(clippy::unwrap_used, clippy::indexing_slicing)]

mod attribute;
mod best;
mod block;
mod build;
mod column;
mod cursor;
mod dictionary;
mod estimate;
mod leaf;
mod ordinals;
mod pack;
mod pages;
mod postings;
mod rule;
mod scan;
mod select;
mod sieve;
mod sorted;
mod sparse;
pub mod tenants;
mod term;
mod term_top;
#[cfg(test)]
mod tests;
mod text;
mod top;
mod verify;
mod zone;

pub use attribute::{AttributeIndex, IndexCoverage, Lookup, Section};
pub use best::ScoredRow;
pub use block::{Block, GroupStats, Values};
pub use build::{AttributeDraft, build};
pub use column::{Column, GROUP_ROWS};
pub use dictionary::Dictionary;
pub use estimate::{Estimate, estimate, selectivity};
pub use ordinals::OrdinalLookup;
pub use pages::{Pages, Work};
pub use scan::{ColumnScan, Rows};
pub use select::{Selection, Sources, split};
pub use sorted::{ColumnRead, ColumnValues, NumberRange, RangeFilter, SortedColumn, split_ranges};
pub use sparse::{SparseCounts, SparseDraft, SparseIndex, SparseTop, build_sparse, verify_sparse};
pub use term::value_of_number;
pub use term_top::{TermOrder, TermTop};
pub use text::{
    Addend, Corpus, FieldTerms, LocatedTerms, Occurrences, Postings, Scorer, Term, TermInfos,
    TextDetail, TextDraft, TextInMemory, TextIndex, TextSection, build_text, near_best,
    verify_positions, verify_text,
};
pub use top::{ColumnTop, TopKey, TopRow};
pub use verify::verify;
pub use zone::BLOCK_ROWS;
