//! The boolean query that a search box resolves to.

use std::fmt;

use crate::types::filter::Filter;
use crate::types::tokens::QueryTokens;

/// A node of a boolean query.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Clause {
    /// Any of the terms, or with `slop` all of them as a phrase. Scores by BM25.
    Text {
        attribute: String,
        terms: QueryTokens,
        slop: Option<u32>,
    },
    /// A test of whole values, with its spelling. Scores 1.
    Condition {
        label: String,
        filter: Filter,
    },
    Boost(f64, Box<Clause>),
    /// A correction, variant or synonym. The terms of a phrase score even where they lie apart, which needs no positions.
    Inexact(Box<Clause>),
    /// Like `Inexact`, but too far from the word for a row that has it to count as having the word.
    Loose(Box<Clause>),
    Group(Group),
}

/// Terms that a clause looks for.
pub(super) struct TextLeaf<'a> {
    pub(super) attribute: &'a str,
    pub(super) terms: &'a QueryTokens,
    pub(super) slop: Option<u32>,
    /// Whether they are as typed.
    pub(super) is_exact: bool,
    /// Whether they only add to the score.
    pub(super) is_loose: bool,
}

/// Operands by their occurrence, as in Lucene's boolean query.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Group {
    pub(super) must: Vec<Clause>,
    /// Required like `must`, but without a score.
    pub(super) filter: Vec<Clause>,
    /// Optional; without `must` and `filter`, at least one is required.
    pub(super) should: Vec<Clause>,
    pub(super) must_not: Vec<Clause>,
}

impl Group {
    /// Whether a match must satisfy one of the optional operands.
    pub(super) fn needs_should(&self) -> bool {
        self.must.is_empty() && self.filter.is_empty() && !self.should.is_empty()
    }

    /// Whether the group has optional operands only.
    pub(super) fn is_disjunction(&self) -> bool {
        self.needs_should() && self.must_not.is_empty()
    }

    /// Simplifies the group; `None` if it is empty.
    pub(super) fn into_clause(mut self) -> Option<Clause> {
        match (
            self.must.len() + self.should.len(),
            self.filter.len(),
            self.must_not.len(),
        ) {
            (0, 0, 0) => None,
            (1, 0, 0) => self.must.pop().or(self.should.pop()),
            (0, 1, 0) => self.filter.pop(),
            _ => Some(Clause::Group(self)),
        }
    }
}

impl Clause {
    pub(super) fn match_all() -> Self {
        Self::Condition {
            label: "*".to_owned(),
            filter: Filter::And(Vec::new()),
        }
    }

    pub(super) fn match_none() -> Self {
        Self::Condition {
            label: "(-*)".to_owned(),
            filter: Filter::Or(Vec::new()),
        }
    }

    /// The disjunction of clauses; `None` if there are none.
    pub(super) fn any(should: Vec<Self>) -> Option<Self> {
        Group {
            should,
            ..Group::default()
        }
        .into_clause()
    }

    pub(super) fn boosted(self, weight: f64) -> Self {
        if weight == 1.0 {
            self
        } else {
            Self::Boost(weight, Box::new(self))
        }
    }

    /// The terms that count towards its score.
    pub(super) fn leaves(&self) -> Vec<TextLeaf<'_>> {
        match self {
            Self::Text {
                attribute,
                terms,
                slop,
            } => vec![TextLeaf {
                attribute,
                terms,
                slop: *slop,
                is_exact: true,
                is_loose: false,
            }],
            Self::Condition { .. } => Vec::new(),
            Self::Boost(_, clause) => clause.leaves(),
            Self::Inexact(clause) | Self::Loose(clause) => {
                let mut leaves = clause.leaves();
                for leaf in &mut leaves {
                    leaf.is_exact = false;
                    leaf.is_loose |= matches!(self, Self::Loose(_));
                }
                leaves
            }
            Self::Group(group) => {
                let clauses = group.must.iter().chain(&group.should);
                clauses.flat_map(Self::leaves).collect()
            }
        }
    }

    /// The alternatives of a word that pass `keep`; `None` if there are none.
    pub(super) fn retained(&self, keep: &dyn Fn(&Self) -> bool) -> Option<Self> {
        match self {
            Self::Text { .. } | Self::Condition { .. } => keep(self).then(|| self.clone()),
            Self::Boost(weight, clause) => Some(clause.retained(keep)?.boosted(*weight)),
            Self::Inexact(clause) => Some(Self::Inexact(Box::new(clause.retained(keep)?))),
            Self::Loose(clause) => Some(Self::Loose(Box::new(clause.retained(keep)?))),
            Self::Group(group) => {
                let clauses = group.should.iter();
                Self::any(clauses.filter_map(|clause| clause.retained(keep)).collect())
            }
        }
    }

    /// Whether matches can differ in relevance: the clause asks for text, or has a boost.
    pub(super) fn is_ranked(&self) -> bool {
        match self {
            Self::Text { .. } | Self::Boost(..) | Self::Inexact(_) | Self::Loose(_) => true,
            Self::Condition { .. } => false,
            Self::Group(group) => group.must.iter().chain(&group.should).any(Self::is_ranked),
        }
    }

    /// Whether the clause matches exactly the rows that have any of its terms.
    pub(super) fn is_any_term(&self) -> bool {
        match self {
            Self::Text { slop, .. } => slop.is_none(),
            Self::Condition { .. } => false,
            Self::Boost(_, clause) | Self::Inexact(clause) | Self::Loose(clause) => {
                clause.is_any_term()
            }
            Self::Group(group) => {
                group.is_disjunction() && group.should.iter().all(Self::is_any_term)
            }
        }
    }

    /// Spells the clause without enclosing parentheses.
    pub(super) fn to_query_string(&self) -> String {
        let Self::Group(group) = self else {
            return self.to_string();
        };
        let signed_clauses = [
            ("+", &group.must),
            ("", &group.should),
            ("+", &group.filter),
            ("-", &group.must_not),
        ];
        let operands = signed_clauses.into_iter().flat_map(|(sign, clauses)| {
            clauses.iter().map(move |clause| format!("{sign}{clause}"))
        });
        operands.collect::<Vec<_>>().join(" ")
    }
}

impl fmt::Display for Clause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text {
                attribute,
                terms,
                slop,
            } => match (slop, terms.to_string()) {
                (None, terms) if terms.contains(' ') => write!(f, "{attribute}:({terms})"),
                (None, term) => write!(f, "{attribute}:{term}"),
                (Some(0), terms) => match terms.strip_suffix('*') {
                    Some(phrase) => write!(f, "{attribute}:\"{phrase}\"*"),
                    None => write!(f, "{attribute}:\"{terms}\""),
                },
                (Some(slop), terms) => write!(f, "{attribute}:\"{terms}\"~{slop}"),
            },
            Self::Condition { label, .. } => f.write_str(label),
            Self::Boost(weight, clause) if *weight == 1.0 => clause.fmt(f),
            Self::Boost(weight, clause) if matches!(**clause, Self::Boost(..)) => {
                write!(f, "({clause})^{weight}")
            }
            Self::Boost(weight, clause) => write!(f, "{clause}^{weight}"),
            Self::Inexact(clause) | Self::Loose(clause) => clause.fmt(f),
            Self::Group(_) => write!(f, "({})", self.to_query_string()),
        }
    }
}
