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

/// Builds a filter for the rows where `filter` evaluates to `wanted`. Recursion is bounded by the filter's depth.
fn lower(filter: Filter, wanted: bool) -> Filter {
    let all = |children: Vec<Filter>| {
        let children = children.into_iter();
        children.map(|child| lower(child, wanted)).collect()
    };
    match filter {
        Filter::Not(child) => lower(*child, !wanted),
        Filter::And(children) if wanted => Filter::And(all(children)),
        Filter::Or(children) if !wanted => Filter::And(all(children)),
        Filter::And(children) | Filter::Or(children) => Filter::Or(all(children)),
        test => lower_test(test, wanted),
    }
}

fn lower_test(test: Filter, wanted: bool) -> Filter {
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
        Filter::Compare { attribute, .. }
        | Filter::In { attribute, .. }
        | Filter::List { attribute, .. }
        | Filter::Pattern { attribute, .. }
        | Filter::Tokens { attribute, .. }
        | Filter::Terms { attribute, .. }
        | Filter::TermRange { attribute, .. }
        | Filter::Fuzzy { attribute, .. } => Some(attribute.clone()),
        Filter::And(_)
        | Filter::Or(_)
        | Filter::Not(_)
        | Filter::Id(_)
        | Filter::Present { .. } => None,
    };
    let takes_missing = matches!(
        &test,
        Filter::Compare {
            op: CompareOp::NotEq | CompareOp::Lt | CompareOp::Lte,
            ..
        }
    );
    let test = match wanted {
        true => test,
        false => Filter::Not(Box::new(test)),
    };
    match attribute {
        Some(attribute) if takes_missing == wanted => {
            Filter::And(vec![test, Filter::Present { attribute }])
        }
        _ => test,
    }
}
