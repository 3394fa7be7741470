//! Bound filters: names and operands resolved against a schema.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::json::PathTest;
use super::members::Members;
use super::pattern::Pattern;
use super::tokens::TokenTest;
use crate::types::{AttrId, Value};

/// The column that a leaf tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Target {
    /// The document's id.
    Id,
    /// An attribute.
    Attribute(AttrId),
}

/// A comparison of a present value with an operand of the same type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Comparison {
    /// Equal; false for a missing value.
    Eq,
    /// Less; true for a missing value.
    Lt,
    /// Less or equal; true for a missing value.
    Lte,
    /// Greater; false for a missing value.
    Gt,
    /// Greater or equal; false for a missing value.
    Gte,
}

/// A filter tree with typed leaves and no `null` operands.
#[derive(Debug, Clone, PartialEq)]
pub enum BoundFilter {
    /// Every row, or none.
    Constant(bool),
    /// Conjunction.
    And(Vec<BoundFilter>),
    /// Disjunction.
    Or(Vec<BoundFilter>),
    /// The complement.
    Not(Box<BoundFilter>),
    /// The value is missing.
    Missing(AttrId),
    /// Compares the value with an operand.
    Compare {
        /// The column to test.
        target: Target,
        /// The comparison.
        comparison: Comparison,
        /// A value of the target's type, never null.
        operand: Value,
    },
    /// The value, or any element of a list, is in the set; false for a missing value.
    In {
        /// The column to test.
        target: Target,
        /// The operands.
        members: Members,
    },
    /// Any list element satisfies the comparison; false for a missing or empty list.
    AnyElement {
        /// The column to test.
        attr: AttrId,
        /// The comparison.
        comparison: Comparison,
        /// A value of the elements' type, never null.
        operand: Value,
    },
    /// Any element of a list of texts is in the range; false for a missing value.
    AnyBetween {
        /// The column to test.
        attr: AttrId,
        /// The range, by bytes.
        texts: Range<Arc<str>>,
    },
    /// A test that parses the value of a JSON attribute.
    Json {
        /// The column to test.
        attr: AttrId,
        /// The test.
        test: Arc<PathTest>,
    },
    /// The text (for a list, all elements together) contains tokens; false for a missing value.
    Tokens {
        /// The column to test.
        attr: AttrId,
        /// The token predicate.
        test: Arc<TokenTest>,
    },
    /// The text, or any element of a list, matches a pattern; false for a missing value.
    Matches {
        /// The column to test.
        target: Target,
        /// The pattern, compiled once for the query.
        pattern: Arc<Pattern>,
    },
}

/// The columns that an evaluation reads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Columns {
    /// Attributes.
    pub attrs: BTreeSet<AttrId>,
    /// Whether the id column is read too.
    pub id: bool,
    /// The subset of `attrs` whose tokens are needed.
    pub texts: BTreeSet<AttrId>,
}

impl Columns {
    /// Adds a target's column.
    pub fn add(&mut self, target: Target) {
        match target {
            Target::Id => self.id = true,
            Target::Attribute(attr) => {
                self.attrs.insert(attr);
            }
        }
    }

    /// The attributes in order.
    pub fn attrs(&self) -> Vec<AttrId> {
        self.attrs.iter().copied().collect()
    }
}

impl BoundFilter {
    /// Node count, including list operands: a measure of processing cost.
    pub fn parts(&self) -> usize {
        1 + match self {
            Self::And(children) | Self::Or(children) => children.iter().map(Self::parts).sum(),
            Self::Not(child) => child.parts(),
            Self::In { members, .. } => members.len(),
            Self::Tokens { test, .. } => test.asked.tokens.len(),
            Self::Json { test, .. } => test.parts(),
            Self::Constant(_)
            | Self::AnyBetween { .. }
            | Self::Missing(_)
            | Self::Compare { .. }
            | Self::AnyElement { .. }
            | Self::Matches { .. } => 0,
        }
    }

    /// Processing cost, in equivalent scanned bytes.
    pub fn weight(&self) -> u64 {
        const BYTES_PER_PART: usize = 64;
        self.parts().saturating_mul(BYTES_PER_PART) as u64
    }

    /// Collects the columns that the filter reads.
    pub fn columns(&self, into: &mut Columns) {
        match self {
            Self::Constant(_) => {}
            Self::And(children) | Self::Or(children) => {
                children.iter().for_each(|child| child.columns(into));
            }
            Self::Not(child) => child.columns(into),
            Self::Tokens { attr, .. } => {
                into.attrs.insert(*attr);
                into.texts.insert(*attr);
            }
            Self::Missing(attr)
            | Self::AnyElement { attr, .. }
            | Self::AnyBetween { attr, .. }
            | Self::Json { attr, .. } => {
                into.attrs.insert(*attr);
            }
            Self::Compare { target, .. }
            | Self::In { target, .. }
            | Self::Matches { target, .. } => {
                into.add(*target);
            }
        }
    }
}
