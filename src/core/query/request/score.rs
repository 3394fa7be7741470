//! Scoring expressions, before binding to a schema.

use serde::{Deserialize, Serialize};

use crate::types::document::RawValue;
use crate::types::filter::{Filter, TokenOp};
use crate::types::tokens::QueryTokens;

/// A scoring expression. Scores are never negative.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum ScoreExpr {
    /// 1 where the filter matches, else 0.
    Filter(Filter),
    /// The dot product with a sparse vector attribute; only positive products match.
    Sparse {
        /// The attribute.
        attribute: String,
        /// The query: `Object`.
        vector: RawValue,
    },
    /// The BM25 score of text for a query.
    Text {
        /// The attribute.
        attribute: String,
        /// The query: text, or a list of texts.
        query: RawValue,
        /// Whether the last token is a prefix.
        last_as_prefix: bool,
    },
    /// Like `Text`, for text that is analyzed already.
    Terms {
        /// The attribute.
        attribute: String,
        /// The query.
        terms: QueryTokens,
    },
    /// A clause for the rows that match a filter; other rows do not match.
    When {
        /// The condition.
        filter: Filter,
        /// The clause.
        clause: Box<ScoreExpr>,
    },
    /// The score that a row has before the ranking stage, or its similarity to the query vector. Only for that stage.
    Relevance,
    /// The value of a numeric attribute, or a datetime in milliseconds.
    Attribute(String),
    /// The distance of an attribute from a value of its type; in milliseconds for datetimes, and in metres for points in JSON.
    Dist {
        /// The attribute.
        attribute: String,
        /// The value.
        origin: RawValue,
    },
    /// The sum.
    Sum(Vec<ScoreExpr>),
    /// The maximum of the clauses and `floor`.
    Max {
        /// Clauses.
        clauses: Vec<ScoreExpr>,
        /// A constant operand.
        floor: Option<f64>,
    },
    /// A clause times a weight, which is not negative.
    Product {
        /// The weight.
        weight: f64,
        /// The clause.
        clause: Box<ScoreExpr>,
    },
    /// `x^e / (x^e + m^e)`: grows from 0 towards 1.
    Saturate {
        /// The input `x`; negative values count as 0.
        clause: Box<ScoreExpr>,
        /// `m` and `e`.
        curve: Curve,
    },
    /// `m^e / (x^e + m^e)`: falls from 1 towards 0.
    Decay {
        /// The input `x`.
        clause: Box<ScoreExpr>,
        /// `m` and `e`.
        curve: Curve,
    },
}

/// The shape of `Saturate` and `Decay`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Curve {
    /// The input at which the curve is 0.5; positive.
    pub midpoint: f64,
    /// Whether the midpoint was given as a duration, in milliseconds here.
    pub is_duration: bool,
    /// The steepness; positive.
    pub exponent: f64,
}

impl ScoreExpr {
    /// The direct subclauses.
    #[doc(hidden)]
    pub fn children(&self) -> &[ScoreExpr] {
        match self {
            Self::Filter(_)
            | Self::Relevance
            | Self::Sparse { .. }
            | Self::Text { .. }
            | Self::Terms { .. }
            | Self::Attribute(_)
            | Self::Dist { .. } => &[],
            Self::Sum(clauses) | Self::Max { clauses, .. } => clauses,
            Self::Product { clause, .. }
            | Self::When { clause, .. }
            | Self::Saturate { clause, .. }
            | Self::Decay { clause, .. } => std::slice::from_ref(clause),
        }
    }

    /// Like [`children`](Self::children), to change them.
    #[doc(hidden)]
    pub fn children_mut(&mut self) -> &mut [ScoreExpr] {
        match self {
            Self::Sum(clauses) | Self::Max { clauses, .. } => clauses,
            Self::Product { clause, .. }
            | Self::When { clause, .. }
            | Self::Saturate { clause, .. }
            | Self::Decay { clause, .. } => std::slice::from_mut(clause),
            _ => &mut [],
        }
    }

    /// The clauses of a sum, or else this one.
    pub(in crate::query) fn addends(&self) -> &[Self] {
        match self {
            Self::Sum(clauses) => clauses,
            other => std::slice::from_ref(other),
        }
    }

    /// The phrase that a row must have for this clause to score, if it allows no gaps.
    pub(in crate::query) fn phrase(&self) -> Option<&QueryTokens> {
        match self {
            Self::When {
                filter:
                    Filter::Terms {
                        op: TokenOp::Sequence,
                        terms,
                        slop: 0,
                        ..
                    },
                ..
            } => Some(terms),
            _ => None,
        }
    }

    /// The text clauses on attribute `name` or on `$fragment`.
    pub fn texts_of<'a>(&'a self, name: &str) -> Vec<&'a Self> {
        match self {
            Self::Text { attribute, .. } | Self::Terms { attribute, .. } => {
                Vec::from_iter((attribute == name || attribute == "$fragment").then_some(self))
            }
            other => {
                let children = other.children().iter();
                children.flat_map(|child| child.texts_of(name)).collect()
            }
        }
    }

    /// The attributes of its text clauses.
    pub(in crate::query) fn text_attributes(&self) -> Vec<&str> {
        match self {
            Self::Text { attribute, .. } | Self::Terms { attribute, .. } => vec![attribute],
            other => Vec::from_iter(other.children().iter().flat_map(Self::text_attributes)),
        }
    }

    /// Whether it has the clause `Relevance`.
    pub fn reads_relevance(&self) -> bool {
        *self == Self::Relevance || self.children().iter().any(Self::reads_relevance)
    }

    /// Whether the score reads attribute values, and so finds every row.
    pub fn reads_values(&self) -> bool {
        matches!(self, Self::Attribute(_) | Self::Dist { .. })
            || self.children().iter().any(Self::reads_values)
    }

    /// Counts the clauses, including this one.
    pub(super) fn clauses(&self) -> usize {
        let child_clauses = self.children().iter().map(Self::clauses);
        1 + child_clauses.sum::<usize>()
    }

    /// Sums a measure over its filters.
    pub(super) fn sum_over_filters(&self, measure: fn(&Filter) -> usize) -> usize {
        match self {
            Self::Filter(filter) => measure(filter),
            other => {
                let children = other.children().iter();
                children.map(|child| child.sum_over_filters(measure)).sum()
            }
        }
    }
}
