//! SQL null semantics for text filters: a predicate on a missing value is unknown, and so is its negation.
//!
//! The JSON operators are two-valued, and some match missing values. A three-valued filter is lowered to a two-valued one
//! that matches where the expression is true or, under a `NOT`, where it is false.

use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter};

/// Lowers a filter to one that matches the rows for which it is true.
pub(super) fn where_true(filter: Filter) -> Filter {
    lower(filter, true)
}

/// Builds a filter for the rows where `filter` evaluates to `truth_value`. Recursion is bounded by the filter's depth.
fn lower(filter: Filter, truth_value: bool) -> Filter {
    let lower_all = |children: Vec<Filter>| {
        let children = children.into_iter();
        children.map(|child| lower(child, truth_value)).collect()
    };
    match filter {
        Filter::Not(child) => lower(*child, !truth_value),
        Filter::And(children) if truth_value => Filter::And(lower_all(children)),
        Filter::Or(children) if !truth_value => Filter::And(lower_all(children)),
        Filter::And(children) | Filter::Or(children) => Filter::Or(lower_all(children)),
        test => lower_test(test, truth_value),
    }
}

fn lower_test(test: Filter, truth_value: bool) -> Filter {
    let attribute = match &test {
        // `IS NULL` and `IS NOT NULL` are never unknown.
        Filter::Compare {
            op: CompareOp::Eq | CompareOp::NotEq,
            value: RawValue::Null,
            ..
        } => None,
        // An ordering comparison with `NULL` is always unknown; `Lt null` matches nothing.
        Filter::Compare {
            attribute,
            value: RawValue::Null,
            ..
        } => {
            return Filter::Compare {
                attribute: attribute.clone(),
                op: CompareOp::Lt,
                value: RawValue::Null,
            };
        }
        // `IN ()` compares nothing and is false for every row.
        Filter::In { values, .. } if values.is_empty() => None,
        Filter::Present { .. } => None,
        other => other.attribute().map(str::to_owned),
    };
    let matches_missing = matches!(
        &test,
        Filter::Compare {
            op: CompareOp::NotEq | CompareOp::Lt | CompareOp::Lte,
            ..
        }
    );
    let test = if truth_value {
        test
    } else {
        Filter::Not(Box::new(test))
    };
    match attribute {
        Some(attribute) if matches_missing == truth_value => {
            Filter::And(vec![test, Filter::Present { attribute }])
        }
        _ => test,
    }
}
