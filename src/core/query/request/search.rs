//! The search box and the facets of a request.

use super::Subquery;

/// A requested facet.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Facet {
    /// A filterable attribute; each distinct element of a list counts.
    pub attribute: String,
    /// Maximum values to return.
    pub limit: usize,
}

/// A subquery with a search box, facets or both.
#[derive(Debug, Clone, PartialEq)]
pub struct SearchQuery {
    /// Rows or aggregates. The search box narrows them, and ranks rows that have no other ranking.
    pub base: Subquery,
    /// The search box.
    pub search: Option<SearchBox>,
    /// The facets; an empty list counts only the matches.
    pub facets: Option<Vec<Facet>>,
}

/// The text of a search box, and the application's options for it.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct SearchBox {
    /// The text as typed.
    pub text: String,
    /// The attributes that unqualified words search; if empty, all with full-text search.
    pub fields: Vec<SearchField>,
    /// Whether words without an operator are all required.
    pub requires_all: bool,
    /// Whether the last word may be unfinished.
    pub last_as_prefix: bool,
    /// Whether words that no document contains are corrected.
    pub corrects_typos: bool,
    /// The weight of the text's embedding against its words, 0 to 1. Needs an embedded attribute.
    pub semantic: Option<f64>,
}

/// A default attribute of a search box.
#[derive(Debug, Clone, PartialEq)]
pub struct SearchField {
    /// The attribute.
    pub attribute: String,
    /// The positive factor of its scores.
    pub weight: f64,
}
