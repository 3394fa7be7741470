//! Filters as text for people, in the style of SQL.

use std::ops::Bound;

use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter};

/// Operands of a list that are shown.
const OPERANDS_MAX: usize = 8;
/// Children of a conjunction or disjunction that are shown.
const CHILDREN_MAX: usize = 32;
/// Characters of a description that are shown.
const CHARS_MAX: usize = 1_024;

/// Describes a filter, such as `category = 'tech' AND year >= 2020`. Long ones are abridged.
pub fn describe(filter: &Filter) -> String {
    let text = match filter {
        Filter::And(children) => join(children, " AND ", "TRUE"),
        Filter::Or(children) => join(children, " OR ", "FALSE"),
        Filter::Not(child) => format!("NOT ({})", describe(child)),
        Filter::Compare {
            attribute,
            op,
            value,
        } => format!("{attribute} {} {}", symbol(*op), literal(value)),
        Filter::Present { attribute } => format!("{attribute} IS NOT NULL"),
        Filter::Json {
            attribute,
            path,
            test,
        } => format!("{attribute}{path} {test:?}"),
        Filter::Id(id) => format!("id = {}", literal(id)),
        Filter::In {
            attribute,
            values,
            negated,
        } => {
            format!(
                "{attribute} {}IN {}",
                if *negated { "NOT " } else { "" },
                list(values)
            )
        }
        Filter::List {
            attribute,
            op,
            value,
        } => format!("{attribute} {} {}", op.name(), literal(value)),
        Filter::Tokens {
            attribute,
            op,
            value,
            ..
        } => format!("{attribute} {} {}", op.name(), literal(value)),
        Filter::Terms {
            attribute,
            op,
            terms,
            ..
        } => format!("{attribute} {} '{terms}'", op.name()),
        Filter::TermRange {
            attribute,
            range: (low, high),
        } => {
            format!(
                "{attribute} has a term from {} to {}",
                bound(low),
                bound(high)
            )
        }
        Filter::Fuzzy {
            attribute, value, ..
        } => format!("{attribute} Fuzzy {}", literal(value)),
        Filter::Pattern {
            attribute,
            op,
            value,
        } => format!("{attribute} {} {}", op.name(), literal(value)),
    };
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

/// Lists the operands of a filter's `AND` and `OR`, each with whether every match of the filter satisfies it.
pub fn conditions(filter: &Filter) -> Vec<(&Filter, bool)> {
    match filter {
        Filter::And(children) | Filter::Or(children) if null_guarded(children).is_none() => {
            let is_required = matches!(filter, Filter::And(_)) || children.len() == 1;
            let child_conditions = children.iter().flat_map(conditions);
            child_conditions
                .map(|(condition, is_implied)| (condition, is_implied && is_required))
                .collect()
        }
        condition => vec![(condition, true)],
    }
}

/// The test that SQL's null semantics paired with a presence check.
fn null_guarded(children: &[Filter]) -> Option<&Filter> {
    match children {
        [Filter::Present { .. }, Filter::Present { .. }] => None,
        [Filter::Present { .. }, test] | [test, Filter::Present { .. }] => Some(test),
        _ => None,
    }
}

fn join(children: &[Filter], operator: &str, empty: &str) -> String {
    if let Some(test) = null_guarded(children) {
        return describe(test);
    }
    let operand = |child: &Filter| match child {
        Filter::And(inner) | Filter::Or(inner)
            if inner.len() > 1 && null_guarded(inner).is_none() =>
        {
            format!("({})", describe(child))
        }
        _ => describe(child),
    };
    if children.is_empty() {
        empty.to_owned()
    } else {
        abridge(children, CHILDREN_MAX, operand).join(operator)
    }
}

fn abridge<T>(items: &[T], max_items: usize, show: impl Fn(&T) -> String) -> Vec<String> {
    let ellipsis = (items.len() > max_items).then(|| "...".to_owned());
    items
        .iter()
        .take(max_items)
        .map(show)
        .chain(ellipsis)
        .collect()
}

fn list(values: &[RawValue]) -> String {
    format!("({})", abridge(values, OPERANDS_MAX, literal).join(", "))
}

fn literal(value: &RawValue) -> String {
    match value {
        RawValue::String(text) => format!("'{}'", text.replace('\'', "''")),
        RawValue::Array(values) => list(values),
        other => other.to_string(),
    }
}

fn bound(bound: &Bound<String>) -> String {
    match bound {
        Bound::Included(term) => format!("'{term}'"),
        Bound::Excluded(term) => format!("'{term}' (excluded)"),
        Bound::Unbounded => "any".to_owned(),
    }
}

fn symbol(op: CompareOp) -> &'static str {
    match op {
        CompareOp::Eq => "=",
        CompareOp::NotEq => "!=",
        CompareOp::Lt => "<",
        CompareOp::Lte => "<=",
        CompareOp::Gt => ">",
        CompareOp::Gte => ">=",
    }
}
