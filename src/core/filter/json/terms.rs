//! Translates a test to a filter on the terms of the values. Only where that is not exact are the values parsed.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use super::test::{Condition, PathTest};
use crate::filter::{BoundFilter, Members, Target};
use crate::rows::json::{
    CELL_BITS, TEXT_BYTES_MAX, cell_of, ordered_term, tag, term_of, term_prefix, z_order,
};
use crate::types::document::RawValue;
use crate::types::filter::JsonTest;
use crate::types::geo::Region;
use crate::types::json::{JsonPath, Step};
use crate::types::{AttrId, Value};

/// Operands of `NoneOf` up to which the ranges between them are looked up.
const GAPS_MAX: usize = 32;
/// Cells along each side of the grid that covers a region.
const GRID_CELLS_MAX: u32 = 4;
/// Sorts after the digits of an integer.
const AFTER_DIGITS: char = '~';

/// The terms at one path.
struct Terms {
    attr: AttrId,
    prefix: String,
}

/// A filter on the terms that every match passes.
enum Candidates {
    Exact(BoundFilter),
    Superset(BoundFilter),
}

/// Binds a test to an attribute and its terms.
pub(super) fn lower(test: PathTest, attr: AttrId, terms_attr: AttrId) -> BoundFilter {
    let candidates = candidates(&test, &JsonPath::default(), terms_attr);
    let has_pattern = test.pattern.is_some();
    let test = BoundFilter::Json {
        attr,
        test: Arc::new(test),
    };
    match candidates {
        Some(Candidates::Exact(filter)) if !has_pattern => filter,
        Some(Candidates::Exact(filter) | Candidates::Superset(filter)) => {
            BoundFilter::And(vec![filter, test])
        }
        None => test,
    }
}

fn is_cut(text: &str) -> bool {
    text.len() >= TEXT_BYTES_MAX
}

/// `outer` is the path of the element in which the test is made.
fn candidates(test: &PathTest, outer: &JsonPath, attr: AttrId) -> Option<Candidates> {
    let mut path = outer.join(&test.path);
    if let Some(inner) = &test.inner {
        path.0.push(Step::Each);
        return element_candidates(inner, &path, attr).map(Candidates::Superset);
    }
    let terms = Terms {
        attr,
        prefix: term_prefix(&path)?,
    };
    let is_whole = |value: &RawValue| !matches!(value, RawValue::String(text) if is_cut(text));
    let text_term = |text: &str| format!("{}{text}", tag::TEXT);
    let after_values = tag::TIME.to_string();
    Some(Candidates::Exact(match &test.test {
        JsonTest::OneOf(values) => {
            let filter = terms.one_of(values.iter().map(|value| term_of(&value.to_json())));
            if !values.iter().all(is_whole) {
                return Some(Candidates::Superset(filter));
            }
            filter
        }
        JsonTest::NoneOf(values) if values.len() <= GAPS_MAX && values.iter().all(is_whole) => {
            let excluded =
                BTreeSet::from_iter(values.iter().map(|value| term_of(&value.to_json())));
            let starts = [tag::BOOL.to_string()]
                .into_iter()
                .chain(excluded.iter().map(|term| format!("{term}\0")));
            let ends = excluded.iter().chain([&after_values]);
            BoundFilter::Or(
                starts
                    .zip(ends)
                    .map(|(start, end)| terms.between(&start, end))
                    .collect(),
            )
        }
        JsonTest::Numbers(range) => terms.ordered(tag::NUMBER, range),
        JsonTest::Times(range) => terms.ordered(tag::TIME, range),
        JsonTest::Texts((lower, upper)) => {
            let edge = |bound: &Bound<String>, is_end: bool, open_edge: String| match bound {
                Bound::Unbounded => Some(open_edge),
                Bound::Included(text) | Bound::Excluded(text) if is_cut(text) => None,
                Bound::Included(text) if !is_end => Some(text_term(text)),
                Bound::Excluded(text) if is_end => Some(text_term(text)),
                Bound::Included(text) | Bound::Excluded(text) => Some(text_term(text) + "\0"),
            };
            terms.between(
                &edge(lower, false, text_term(""))?,
                &edge(upper, true, after_values)?,
            )
        }
        JsonTest::Prefix(prefix) if !is_cut(prefix) => {
            // A term has fewer characters than this.
            let last_letters = char::MAX
                .to_string()
                .repeat(TEXT_BYTES_MAX / char::MAX.len_utf8() + 2);
            terms.between(&text_term(prefix), &(text_term(prefix) + &last_letters))
        }
        JsonTest::Null => terms.one_of([tag::NULL, tag::NULL_ELEMENT].map(String::from)),
        JsonTest::Empty => BoundFilter::Not(Box::new(
            terms.between(&tag::NULL_ELEMENT.to_string(), &after_values),
        )),
        JsonTest::Within(region) => {
            let ranges = covering_cells(region).map(|range| terms.ordered(tag::POINT, &range));
            return Some(Candidates::Superset(BoundFilter::Or(ranges.collect())));
        }
        _ => return None,
    }))
}

/// The terms that a value has if one of its elements meets a condition. The other elements may have any more.
fn element_candidates(condition: &Condition, path: &JsonPath, attr: AttrId) -> Option<BoundFilter> {
    let of_child = |child| element_candidates(child, path, attr);
    match condition {
        Condition::And(children) => Some(BoundFilter::And(
            children.iter().filter_map(of_child).collect(),
        )),
        Condition::Or(children) => children
            .iter()
            .map(of_child)
            .collect::<Option<_>>()
            .map(BoundFilter::Or),
        Condition::Leaf(test) if test.test != JsonTest::Empty => {
            let (Candidates::Exact(filter) | Candidates::Superset(filter)) =
                candidates(test, path, attr)?;
            Some(filter)
        }
        Condition::Leaf(_) | Condition::Not(_) => None,
    }
}

/// The ranges of the z-order, in the finest grid that covers a region with few cells.
fn covering_cells(region: &Region) -> impl Iterator<Item = RangeInclusive<u64>> {
    region.bounds().into_iter().flat_map(|corners| {
        let [[south, west], [north, east]] = corners.map(cell_of);
        let is_coarse_enough = |shift: &u32| {
            let span = |low: u32, high: u32| (high >> shift).saturating_sub(low >> shift);
            span(south, north).max(span(west, east)) < GRID_CELLS_MAX
        };
        let shift = (0..CELL_BITS).find(is_coarse_enough).unwrap_or(CELL_BITS);
        (south >> shift..=north >> shift).flat_map(move |row| {
            (west >> shift..=east >> shift).map(move |column| {
                let start = z_order([row << shift, column << shift]);
                start..=start + ((1 << (2 * shift)) - 1)
            })
        })
    })
}

impl Terms {
    fn term(&self, rest: &str) -> Arc<str> {
        [&self.prefix, rest].concat().into()
    }

    fn one_of(&self, terms: impl IntoIterator<Item = String>) -> BoundFilter {
        let terms = Vec::from_iter(
            terms
                .into_iter()
                .map(|term| Value::String(self.term(&term))),
        );
        Members::of(&terms).map_or(BoundFilter::Constant(false), |members| BoundFilter::In {
            target: Target::Attribute(self.attr),
            members,
        })
    }

    fn between(&self, start: &str, end: &str) -> BoundFilter {
        if start >= end {
            return BoundFilter::Constant(false);
        }
        BoundFilter::AnyBetween {
            attr: self.attr,
            texts: self.term(start)..self.term(end),
        }
    }

    fn ordered(&self, tag: char, range: &RangeInclusive<u64>) -> BoundFilter {
        self.between(
            &ordered_term(tag, *range.start()),
            &format!("{}{AFTER_DIGITS}", ordered_term(tag, *range.end())),
        )
    }
}
