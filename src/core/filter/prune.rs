//! Segment pruning: decides from statistics alone whether a filter can match any row. Uncertain cases are `Maybe`, which
//! only costs time; a wrong `Never` or `Always` would change results.

use std::cmp::Ordering;

use super::bound::{BoundFilter, Comparison, Target};
use super::members::Members;
use crate::types::{Bound, Stats, Timestamp, Value};

/// The result of testing a filter against a segment's statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// No row matches.
    Never,
    /// The rows must be evaluated.
    Maybe,
    /// Every row matches.
    Always,
}

impl Verdict {
    fn from_bool(matches: bool) -> Self {
        if matches { Self::Always } else { Self::Never }
    }

    fn not(self) -> Self {
        match self {
            Self::Never => Self::Always,
            Self::Maybe => Self::Maybe,
            Self::Always => Self::Never,
        }
    }

    /// Combines the verdicts of two non-empty sets of rows.
    fn combine(self, other: Self) -> Self {
        if self == other { self } else { Self::Maybe }
    }
}

/// Tests a filter against statistics, which cover all rows of the segment, including deleted ones.
pub fn prune(filter: &BoundFilter, stats: &Stats) -> Verdict {
    match filter {
        BoundFilter::Constant(value) => Verdict::from_bool(*value),
        BoundFilter::And(children) => conjunction(children.iter().map(|child| prune(child, stats))),
        BoundFilter::Or(children) => {
            conjunction(children.iter().map(|child| prune(child, stats).not())).not()
        }
        BoundFilter::Not(child) => prune(child, stats).not(),
        BoundFilter::Missing(attr) => {
            let range = Range::from_stats(stats, Target::Attribute(*attr));
            range.map_or(Verdict::Maybe, |range| {
                range.combine_with_nulls(Verdict::Never, Verdict::Always)
            })
        }
        BoundFilter::Compare {
            target,
            comparison,
            operand,
        } => Range::from_stats(stats, *target).map_or(Verdict::Maybe, |range| {
            let null_verdict = matches!(comparison, Comparison::Lt | Comparison::Lte);
            let non_null_verdict =
                range.test_distinct_values(|value| compare_value(value, *comparison, operand));
            let non_null_verdict =
                non_null_verdict.unwrap_or_else(|| range.compare(*comparison, operand));
            range.combine_with_nulls(non_null_verdict, Verdict::from_bool(null_verdict))
        }),
        BoundFilter::In { target, members } => {
            Range::from_stats(stats, *target).map_or(Verdict::Maybe, |range| {
                let non_null_verdict = range.test_distinct_values(|value| contains(members, value));
                let non_null_verdict = non_null_verdict.unwrap_or_else(|| range.is_in(members));
                range.combine_with_nulls(non_null_verdict, Verdict::Never)
            })
        }
        // Statistics cover only scalars.
        BoundFilter::AnyElement { .. }
        | BoundFilter::AnyBetween { .. }
        | BoundFilter::Json { .. }
        | BoundFilter::Tokens { .. } => Verdict::Maybe,
        BoundFilter::Matches { target, pattern } => {
            Range::from_stats(stats, *target).map_or(Verdict::Maybe, |range| {
                let non_null_verdict = range.test_distinct_values(|value| match value {
                    Bound::String(text) => Some(pattern.matches(text)),
                    _ => None,
                });
                let non_null_verdict =
                    non_null_verdict.unwrap_or_else(|| range.starts_with(pattern.prefix()));
                range.combine_with_nulls(non_null_verdict, Verdict::Never)
            })
        }
    }
}

fn conjunction(verdicts: impl Iterator<Item = Verdict>) -> Verdict {
    let mut combined_verdict = Verdict::Always;
    for verdict in verdicts {
        match verdict {
            Verdict::Never => return Verdict::Never,
            Verdict::Maybe => combined_verdict = Verdict::Maybe,
            Verdict::Always => {}
        }
    }
    combined_verdict
}

/// The value range of an attribute. The bounds need not occur as values.
struct Range<'a> {
    min: Option<&'a Bound>,
    max: Option<&'a Bound>,
    /// All distinct values, if known.
    values: Option<&'a [Bound]>,
    has_nulls: bool,
}

impl<'a> Range<'a> {
    fn from_stats(stats: &'a Stats, target: Target) -> Option<Self> {
        match target {
            Target::Id => Some(Self {
                min: Some(&stats.id_min),
                max: Some(&stats.id_max),
                values: None,
                has_nulls: false,
            }),
            Target::Attribute(attr) => stats.attribute(attr).map(|attr_stats| Self {
                min: attr_stats.min.as_ref(),
                max: attr_stats.max.as_ref(),
                values: attr_stats.values.as_deref(),
                has_nulls: attr_stats.nulls > 0,
            }),
        }
    }

    /// Combines the verdicts for non-null and null rows, ignoring an empty group.
    fn combine_with_nulls(&self, present: Verdict, missing: Verdict) -> Verdict {
        match (self.min.is_some(), self.has_nulls) {
            (true, true) => present.combine(missing),
            (true, false) => present,
            (false, true) => missing,
            // No rows, or inconsistent statistics.
            (false, false) => Verdict::Maybe,
        }
    }

    /// The verdict for non-null rows, from testing each distinct value; `None` if the values are unknown or a test is
    /// inconclusive.
    fn test_distinct_values(&self, test: impl Fn(&Bound) -> Option<bool>) -> Option<Verdict> {
        let values = self.values.filter(|values| !values.is_empty())?;
        let mut verdicts = values
            .iter()
            .map(|value| test(value).map(Verdict::from_bool));
        let first_verdict = verdicts.next()??;
        verdicts.try_fold(first_verdict, |combined, verdict| {
            Some(combined.combine(verdict?))
        })
    }

    /// The verdict for non-null rows.
    fn compare(&self, comparison: Comparison, operand: &Value) -> Verdict {
        let min = self.min.and_then(|min| compare_bound(min, operand));
        let max = self.max.and_then(|max| compare_bound(max, operand));
        let is_below = |end: Option<Ordering>| end.map(Ordering::is_lt);
        let is_above = |end: Option<Ordering>| end.map(Ordering::is_gt);
        match comparison {
            Comparison::Eq if is_above(min) == Some(true) || is_below(max) == Some(true) => {
                Verdict::Never
            }
            Comparison::Eq if min == Some(Ordering::Equal) && max == min => Verdict::Always,
            Comparison::Eq => Verdict::Maybe,
            Comparison::Lt => one_sided(is_below(max), is_below(min)),
            Comparison::Gte => one_sided(is_below(max), is_below(min)).not(),
            Comparison::Gt => one_sided(is_above(min), is_above(max)),
            Comparison::Lte => one_sided(is_above(min), is_above(max)).not(),
        }
    }

    /// The verdict for non-null rows.
    fn is_in(&self, members: &Members) -> Verdict {
        match members {
            Members::Bools(is_member) => {
                let flags = [false, true].into_iter().zip(is_member);
                let member_flags = flags.filter(|(_, is_member)| **is_member);
                self.any_of(member_flags.map(|(flag, _)| Value::Bool(flag)))
            }
            Members::Ints(sorted) => match self.min {
                Some(Bound::Datetime(_)) => {
                    self.any_in_range(sorted, |ms| Value::Datetime(Timestamp(*ms)))
                }
                _ => self.any_in_range(sorted, |value| Value::Int(*value)),
            },
            Members::Uints(sorted) => self.any_in_range(sorted, |value| Value::Uint(*value)),
            Members::Floats(sorted) => self.any_in_range(sorted, |value| Value::Float(*value)),
            Members::Uuids(sorted) => self.any_in_range(sorted, |value| Value::Uuid(*value)),
            Members::Strings(sorted) => {
                self.any_in_range(sorted, |value| Value::String(std::sync::Arc::clone(value)))
            }
        }
    }

    /// Tests only the first member not below the minimum: if any member is in the range, that one is.
    fn any_in_range<T>(&self, sorted: &[T], value: impl Fn(&T) -> Value) -> Verdict {
        let first_index = sorted.partition_point(|member| {
            let order = self.min.and_then(|min| compare_bound(min, &value(member)));
            order == Some(Ordering::Greater)
        });
        self.any_of(sorted.iter().skip(first_index).take(1).map(value))
    }

    /// The verdict for non-null rows, for a predicate that requires `prefix`.
    fn starts_with(&self, prefix: &str) -> Verdict {
        let prefix = prefix.as_bytes();
        let text = |bound: Option<&'a Bound>| match bound {
            Some(Bound::String(text)) => Some(text.as_bytes()),
            _ => None,
        };
        // A match sorts at or after the prefix, and equals it when truncated to the prefix's length.
        let all_below = text(self.max).is_some_and(|max| max < prefix);
        let all_above =
            text(self.min).is_some_and(|min| &min[..min.len().min(prefix.len())] > prefix);
        if all_below || all_above {
            Verdict::Never
        } else {
            Verdict::Maybe
        }
    }

    fn any_of(&self, members: impl Iterator<Item = Value>) -> Verdict {
        let not_equal_verdicts = members.map(|member| self.compare(Comparison::Eq, &member).not());
        conjunction(not_equal_verdicts).not()
    }
}

/// The verdict for `value < operand`, given its result for the maximum (`all_match`) and the minimum (`any_match`);
/// mirrored for `>`.
fn one_sided(all_match: Option<bool>, any_match: Option<bool>) -> Verdict {
    match (all_match, any_match) {
        (Some(true), _) => Verdict::Always,
        (_, Some(false)) => Verdict::Never,
        _ => Verdict::Maybe,
    }
}

/// Evaluates a comparison; `None` on a type mismatch.
fn compare_value(value: &Bound, comparison: Comparison, operand: &Value) -> Option<bool> {
    let order = compare_bound(value, operand)?;
    Some(match comparison {
        Comparison::Eq => order.is_eq(),
        Comparison::Lt => order.is_lt(),
        Comparison::Lte => order.is_le(),
        Comparison::Gt => order.is_gt(),
        Comparison::Gte => order.is_ge(),
    })
}

/// Tests membership; `None` on a type mismatch.
fn contains(members: &Members, value: &Bound) -> Option<bool> {
    Some(match (members, value) {
        (Members::Bools(is_member), Bound::Bool(value)) => is_member[usize::from(*value)],
        (Members::Ints(sorted), Bound::Int(value) | Bound::Datetime(value)) => {
            sorted.binary_search(value).is_ok()
        }
        (Members::Uints(sorted), Bound::Uint(value)) => sorted.binary_search(value).is_ok(),
        (Members::Floats(sorted), Bound::Float(bits)) => {
            // Members have no -0.0.
            let value = f64::from_bits(*bits) + 0.0;
            sorted
                .binary_search_by(|member| member.total_cmp(&value))
                .is_ok()
        }
        (Members::Uuids(sorted), Bound::Uuid(value)) => sorted.binary_search(value).is_ok(),
        (Members::Strings(sorted), Bound::String(text)) => {
            let text = text.as_str();
            sorted
                .binary_search_by(|member| (**member).cmp(text))
                .is_ok()
        }
        _ => return None,
    })
}

/// Compares a bound with an operand; `None` if they are of different types or not comparable.
fn compare_bound(bound: &Bound, operand: &Value) -> Option<Ordering> {
    match (bound, operand) {
        (Bound::Bool(a), Value::Bool(b)) => Some(a.cmp(b)),
        (Bound::Int(a), Value::Int(b)) => Some(a.cmp(b)),
        (Bound::Uint(a), Value::Uint(b)) => Some(a.cmp(b)),
        (Bound::Float(bits), Value::Float(b)) => f64::from_bits(*bits).partial_cmp(b),
        (Bound::Datetime(a), Value::Datetime(b)) => Some(a.cmp(&b.0)),
        (Bound::Uuid(a), Value::Uuid(b)) => Some(a.cmp(b)),
        (Bound::String(a), Value::String(b)) => Some(a.as_bytes().cmp(b.as_bytes())),
        _ => None,
    }
}
