//! Translates filter leaves to index predicates. Missing values behave exactly as in `filter::eval`.

use std::sync::Arc;

use super::attribute::{AttributeIndex, IndexCoverage, Lookup};
use super::dictionary::KeyRange;
use super::term;
use crate::filter::{BoundFilter, Comparison, Pattern, Target};
use crate::types::{AttrId, ScalarType, Value};

/// The evaluation method of a leaf.
#[derive(Debug)]
pub(super) enum Test {
    /// All rows match, or none.
    Constant(bool),
    /// A predicate on an index.
    Index(Arc<AttributeIndex>, Rule),
}

/// An index predicate.
#[derive(Debug)]
pub(super) enum Rule {
    /// Rows without a value.
    Missing,
    /// Rows with a column value in `low..=high`, plus missing rows if `missing` is set.
    Numbers { low: u64, high: u64, missing: bool },
    /// Rows with a column value in this sorted set.
    NumberSet(Vec<u64>),
    /// Rows with a key in this sorted set.
    KeySet(Vec<Vec<u8>>),
    /// Rows with a key in `range` that matches `pattern`, plus missing rows if `missing` is set.
    Keys {
        range: KeyRange,
        pattern: Option<Arc<Pattern>>,
        missing: bool,
    },
}

/// The attribute a leaf tests, and whether missing rows match; `None` for ids and inner nodes.
fn tested_attribute(leaf: &BoundFilter) -> Option<(AttrId, bool)> {
    Some(match leaf {
        BoundFilter::Missing(attr) => (*attr, true),
        BoundFilter::AnyElement { attr, .. } | BoundFilter::AnyBetween { attr, .. } => {
            (*attr, false)
        }
        BoundFilter::Compare {
            target: Target::Attribute(attr),
            comparison,
            ..
        } => (*attr, matches_missing(*comparison)),
        BoundFilter::In {
            target: Target::Attribute(attr),
            ..
        }
        | BoundFilter::Matches {
            target: Target::Attribute(attr),
            ..
        } => (*attr, false),
        _ => return None,
    })
}

/// Whether an index can evaluate a leaf, that is, whether [`leaf_test`] returns a test.
pub(super) fn can_evaluate(leaf: &BoundFilter, lookup: Lookup<'_>) -> bool {
    match tested_attribute(leaf).map(|(attr, _)| lookup(attr)) {
        None | Some(IndexCoverage::Not) => false,
        Some(IndexCoverage::Absent) => true,
        Some(IndexCoverage::By(index)) => match leaf {
            // Avoid converting a possibly large operand set to keys.
            BoundFilter::In { members, .. } => term::members_have_type(index.kind, members),
            leaf => leaf_rule(leaf, &index).is_some(),
        },
    }
}

/// The test for a leaf; `None` if no index can evaluate it.
pub(super) fn leaf_test(leaf: &BoundFilter, lookup: Lookup<'_>) -> Option<Test> {
    let (attr, missing_matches) = tested_attribute(leaf)?;
    match lookup(attr) {
        IndexCoverage::Absent => Some(Test::Constant(missing_matches)),
        IndexCoverage::Not => None,
        IndexCoverage::By(index) => {
            let rule = leaf_rule(leaf, &index)?;
            Some(Test::Index(index, rule))
        }
    }
}

/// A missing value sorts below everything.
fn matches_missing(comparison: Comparison) -> bool {
    matches!(comparison, Comparison::Lt | Comparison::Lte)
}

fn leaf_rule(leaf: &BoundFilter, index: &AttributeIndex) -> Option<Rule> {
    let kind = index.kind;
    let is_numeric = index.column.is_some() && index.dictionary.is_none();
    match leaf {
        BoundFilter::Missing(_) => Some(Rule::Missing),
        BoundFilter::Compare {
            comparison,
            operand,
            ..
        } if !index.is_list => {
            let missing = matches_missing(*comparison);
            if is_numeric {
                number_rule(kind, *comparison, operand, missing)
            } else {
                key_rule(kind, *comparison, operand, missing)
            }
        }
        BoundFilter::AnyElement {
            comparison,
            operand,
            ..
        } if index.is_list => key_rule(kind, *comparison, operand, false),
        BoundFilter::In { members, .. } => Some(if is_numeric {
            Rule::NumberSet(term::encode_numbers(kind, members)?)
        } else {
            Rule::KeySet(term::encode_keys(kind, members)?)
        }),
        BoundFilter::AnyBetween { texts, .. } if kind == ScalarType::String => Some(Rule::Keys {
            range: KeyRange {
                start_key: texts.start.as_bytes().to_vec(),
                end_key: Some(texts.end.as_bytes().to_vec()),
            },
            pattern: None,
            missing: false,
        }),
        BoundFilter::Matches { pattern, .. } if kind == ScalarType::String => Some(Rule::Keys {
            range: KeyRange::prefix(pattern.prefix().as_bytes()),
            pattern: Some(Arc::clone(pattern)),
            missing: false,
        }),
        _ => None,
    }
}

fn number_rule(
    kind: ScalarType,
    comparison: Comparison,
    operand: &Value,
    missing: bool,
) -> Option<Rule> {
    let pivot = term::encode_number(kind, operand)?;
    // An inverted range is empty.
    const EMPTY_RANGE: (u64, u64) = (1, 0);
    let (low, high) = match comparison {
        Comparison::Eq => (pivot, pivot),
        Comparison::Lt => pivot.checked_sub(1).map_or(EMPTY_RANGE, |high| (0, high)),
        Comparison::Lte => (0, pivot),
        Comparison::Gt => pivot
            .checked_add(1)
            .map_or(EMPTY_RANGE, |low| (low, u64::MAX)),
        Comparison::Gte => (pivot, u64::MAX),
    };
    Some(Rule::Numbers { low, high, missing })
}

fn key_rule(
    kind: ScalarType,
    comparison: Comparison,
    operand: &Value,
    missing: bool,
) -> Option<Rule> {
    let key = term::encode_key(kind, operand)?;
    // The key's immediate successor.
    let successor_key = [key.as_slice(), &[0]].concat();
    let (start_key, end_key) = match comparison {
        Comparison::Eq => return Some(Rule::KeySet(vec![key])),
        Comparison::Lt => (Vec::new(), Some(key)),
        Comparison::Lte => (Vec::new(), Some(successor_key)),
        Comparison::Gt => (successor_key, None),
        Comparison::Gte => (key, None),
    };
    Some(Rule::Keys {
        range: KeyRange { start_key, end_key },
        pattern: None,
        missing,
    })
}
