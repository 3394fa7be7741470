//! Filter selectivity and IO estimates, from directories alone. Estimates may affect cost, never results.

use std::collections::{BTreeMap, BTreeSet};

use super::attribute::{AttributeIndex, IndexCoverage, Lookup};
use super::column::Column;
use super::dictionary::{Dictionary, KeyRange};
use super::rule::{self, Rule, Test};
use crate::filter::{self, BoundFilter, Comparison, Target, Verdict};
use crate::types::{AttrId, AttributeStats, Bound, ScalarType, Stats, order_bits};

/// Default selectivity of a leaf without statistics.
const DEFAULT_SELECTIVITY: f64 = 0.3;
/// Assumed selectivity of a pattern among the keys with its prefix.
const PATTERN_SELECTIVITY: f64 = 0.25;

/// The estimated selectivity and cost of a filter.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Estimate {
    /// Selectivity, 0 to 1.
    pub share: f64,
    /// Index bytes to read.
    pub bytes: u64,
}

impl Estimate {
    fn new(share: f64, bytes: u64) -> Self {
        // Degenerate ranges produce NaN.
        let share = if share.is_nan() {
            DEFAULT_SELECTIVITY
        } else {
            share
        };
        Self {
            share: share.clamp(0.0, 1.0),
            bytes,
        }
    }
}

/// Estimates a filter's selectivity and the bytes it reads.
pub fn estimate(filter: &BoundFilter, stats: &Stats, lookup: Lookup<'_>) -> Estimate {
    match filter::prune(filter, stats) {
        Verdict::Always => return Estimate::new(1.0, 0),
        Verdict::Never => return Estimate::new(0.0, 0),
        Verdict::Maybe => {}
    }
    let children = |children: &[BoundFilter]| {
        let estimates = children.iter().map(|child| estimate(child, stats, lookup));
        estimates.collect::<Vec<_>>()
    };
    let bytes = |estimates: &[Estimate]| {
        estimates
            .iter()
            .map(|child_estimate| child_estimate.bytes)
            .fold(0, u64::saturating_add)
    };
    match filter {
        BoundFilter::Constant(matches) => Estimate::new(f64::from(u8::from(*matches)), 0),
        BoundFilter::And(parts) => {
            let estimates = children(parts);
            Estimate::new(
                estimates
                    .iter()
                    .map(|child_estimate| child_estimate.share)
                    .product(),
                bytes(&estimates),
            )
        }
        BoundFilter::Or(parts) => {
            let estimates = children(parts);
            let miss_share: f64 = estimates
                .iter()
                .map(|child_estimate| 1.0 - child_estimate.share)
                .product();
            Estimate::new(1.0 - miss_share, bytes(&estimates))
        }
        BoundFilter::Not(child) => {
            let child_estimate = estimate(child, stats, lookup);
            Estimate::new(1.0 - child_estimate.share, child_estimate.bytes)
        }
        leaf => match rule::leaf_test(leaf, lookup) {
            None => Estimate::new(DEFAULT_SELECTIVITY, 0),
            Some(Test::Constant(matches)) => Estimate::new(f64::from(u8::from(matches)), 0),
            Some(Test::Index(index, rule)) => estimate_rule(&index, &rule),
        },
    }
}

/// Estimates a filter's selectivity in a segment of `n_rows` rows from its statistics, and from any directories that `lookup` has.
pub fn selectivity(filter: &BoundFilter, stats: &Stats, n_rows: u64, lookup: Lookup<'_>) -> f64 {
    /// Assumed selectivity of a term or pattern.
    const TERM_SELECTIVITY: f64 = 0.01;
    /// Distinct values up to which the statistics list them.
    const LISTED_VALUES_MAX: f64 = 16.0;
    let child_selectivity = |child| selectivity(child, stats, n_rows, lookup);
    // Without a dictionary, the geometric mean of the fewest and the most values is off by the smallest factor.
    let n_keys = |attr| {
        match lookup(attr) {
            IndexCoverage::By(index) => index
                .dictionary
                .as_ref()
                .map(|keys| f64::from(keys.n_values())),
            _ => None,
        }
        .unwrap_or((LISTED_VALUES_MAX * n_rows as f64).sqrt())
    };
    let value_selectivity = |target: &Target| match target {
        Target::Id => 1.0 / n_rows as f64,
        Target::Attribute(attr) => match stats.attribute(*attr) {
            Some(AttributeStats {
                values: Some(values),
                ..
            }) => 1.0 / values.len() as f64,
            attr_stats => attr_stats
                .and_then(AttributeStats::numbers)
                .map_or(1.0 / n_keys(*attr), |(min, max)| {
                    (1.0 / (max - min + 1.0)).max(1.0 / n_rows as f64)
                }),
        },
    };
    let share = match (filter::prune(filter, stats), filter) {
        (Verdict::Always, _) => 1.0,
        (Verdict::Never, _) => 0.0,
        (_, BoundFilter::And(children)) => {
            let shares = conjuncts(children)
                .into_iter()
                .map(|child| (child, child_selectivity(child)));
            conjunction_share(shares, stats).max(1.0 / n_rows as f64)
        }
        (_, BoundFilter::Or(children)) => {
            1.0 - children
                .iter()
                .map(|child| 1.0 - child_selectivity(child))
                .product::<f64>()
        }
        (_, BoundFilter::Not(child)) => 1.0 - child_selectivity(child),
        (_, BoundFilter::Missing(attr)) => stats
            .attribute(*attr)
            .map_or(DEFAULT_SELECTIVITY, |attr_stats| {
                attr_stats.nulls as f64 / n_rows as f64
            }),
        (
            _,
            BoundFilter::Compare {
                target,
                comparison: Comparison::Eq,
                ..
            },
        ) => value_selectivity(target),
        (_, BoundFilter::In { target, members }) => {
            value_selectivity(target) * members.len() as f64
        }
        (
            _,
            BoundFilter::Compare {
                target: Target::Attribute(attr),
                comparison,
                operand,
            },
        ) => {
            let bounds = stats.attribute(*attr).and_then(AttributeStats::numbers);
            match (
                bounds
                    .zip(operand.as_number())
                    .map(|((min, max), number)| (number - min) / (max - min)),
                comparison,
            ) {
                (Some(below), Comparison::Lt | Comparison::Lte) => below,
                (Some(below), _) => 1.0 - below,
                (None, _) => DEFAULT_SELECTIVITY,
            }
        }
        (_, BoundFilter::Tokens { test, .. }) if test.requires_all() => {
            TERM_SELECTIVITY / (test.asked.tokens.len() as f64).max(1.0).powi(2)
        }
        (_, BoundFilter::Tokens { test, .. }) => {
            TERM_SELECTIVITY * (test.asked.tokens.len() as f64).max(1.0)
        }
        (_, BoundFilter::Matches { .. }) => TERM_SELECTIVITY,
        _ => DEFAULT_SELECTIVITY,
    };
    Estimate::new(share, 0).share
}

/// The conditions of a conjunction and of those within it. A range that is written as SQL has its bounds on two levels.
fn conjuncts(children: &[BoundFilter]) -> Vec<&BoundFilter> {
    let mut conditions = Vec::new();
    for child in children {
        match child {
            BoundFilter::And(grandchildren) => conditions.extend(conjuncts(grandchildren)),
            _ => conditions.push(child),
        }
    }
    conditions
}

/// Combines the selectivities of a conjunction's children. They count as independent, except for the bounds of one numeric attribute.
fn conjunction_share<'a>(
    shares: impl Iterator<Item = (&'a BoundFilter, f64)>,
    stats: &Stats,
) -> f64 {
    // For each attribute, the shares below its upper bound and above its lower bound.
    let mut ranges: BTreeMap<AttrId, [f64; 2]> = BTreeMap::new();
    let mut independent_share = 1.0;
    for (child, share) in shares {
        match child {
            BoundFilter::Compare {
                target: Target::Attribute(attr),
                comparison,
                ..
            } if *comparison != Comparison::Eq
                && stats
                    .attribute(*attr)
                    .and_then(AttributeStats::numbers)
                    .is_some() =>
            {
                let is_lower_bound = matches!(comparison, Comparison::Gt | Comparison::Gte);
                let [below, above] = ranges.entry(*attr).or_insert([1.0; 2]);
                let side = if is_lower_bound { above } else { below };
                *side = side.min(share);
            }
            _ => independent_share *= share,
        }
    }
    let range_shares = ranges
        .iter()
        .map(|(attr, [below, above])| (below + above - 1.0).max(one_integer_share(stats, *attr)));
    independent_share * range_shares.product::<f64>()
}

/// The share of one value of an integer attribute, which a range with equal bounds matches; 0 for other attributes.
fn one_integer_share(stats: &Stats, attr: AttrId) -> f64 {
    let is_integer = |attr_stats: &&AttributeStats| {
        matches!(attr_stats.min, Some(Bound::Int(_) | Bound::Uint(_)))
    };
    let bounds = stats
        .attribute(attr)
        .filter(is_integer)
        .and_then(AttributeStats::numbers);
    bounds.map_or(0.0, |(min, max)| 1.0 / (max - min + 1.0))
}

fn estimate_rule(index: &AttributeIndex, rule: &Rule) -> Estimate {
    let n_rows = f64::from(index.n_rows.max(1));
    let null_share = f64::from(index.n_missing) / n_rows;
    let present_share = 1.0 - null_share;
    let missing_list = index.missing.as_ref();
    let missing_bytes = missing_list.map_or(0, |list| list.range.end - list.range.start);
    match (rule, &index.column, &index.dictionary) {
        (Rule::Missing, ..) => Estimate::new(null_share, missing_bytes),
        (Rule::Numbers { low, high, missing }, Some(column), _) => {
            let estimate = estimate_range(column, index.kind, (*low, *high));
            let missing_share = if *missing { 1.0 - present_share } else { 0.0 };
            Estimate::new(estimate.share + missing_share, estimate.bytes)
        }
        (Rule::NumberSet(numbers), Some(column), _) => {
            let bounds = numbers.first().zip(numbers.last());
            let range_estimate =
                bounds.map(|(low, high)| estimate_range(column, index.kind, (*low, *high)));
            let bytes = range_estimate.map_or(0, |range_estimate| range_estimate.bytes);
            let span = bounds.map_or(0, |(low, high)| high - low);
            // Assume the column's values are dense, and that each operand matches at least one row.
            let share = numbers.len() as f64 / (span as f64 + 1.0).max(1.0);
            let share = range_estimate.map_or(0.0, |range_estimate| range_estimate.share * share);
            Estimate::new(share.max(numbers.len() as f64 / n_rows), bytes)
        }
        (Rule::KeySet(keys), _, Some(dictionary)) => {
            let blocks: BTreeSet<usize> = keys
                .iter()
                .filter_map(|key| dictionary.block_for_key(key))
                .collect();
            let share = keys.len() as f64 / f64::from(dictionary.n_values().max(1));
            let lists = dictionary.list_bytes(&dictionary.blocks(&KeyRange::all())) as f64 * share;
            let entries = blocks.iter().map(|block| dictionary.range(*block));
            let entries: u64 = entries.map(|range| range.end - range.start).sum();
            Estimate::new(present_share * share, entries.saturating_add(lists as u64))
        }
        (
            Rule::Keys {
                range,
                pattern,
                missing,
            },
            column,
            Some(dictionary),
        ) => {
            let mut estimate = estimate_keys(dictionary, range, column.as_ref(), pattern.is_some());
            estimate.share *= present_share;
            if *missing {
                estimate.share += 1.0 - present_share;
                estimate.bytes = estimate.bytes.saturating_add(missing_bytes);
            }
            Estimate::new(estimate.share, estimate.bytes)
        }
        _ => Estimate::new(DEFAULT_SELECTIVITY, 0),
    }
}

fn estimate_range(column: &Column, kind: ScalarType, (low, high): (u64, u64)) -> Estimate {
    // The width of an inclusive range.
    let width = |lower: u64, upper: u64| match kind {
        ScalarType::Float => order_bits::to_float(upper) - order_bits::to_float(lower),
        _ => (upper - lower) as f64 + 1.0,
    };
    let (mut rows, mut bytes) = (0.0, 0_u64);
    for group in 0..column.n_groups() {
        let stats = column.ends(group);
        let Some((min, max)) = stats.ends else {
            continue;
        };
        if low > high || high < min || low > max {
            continue;
        }
        let n_rows = column.group_rows(group).len() as f64;
        if low <= min && high >= max {
            rows += n_rows;
        } else {
            let overlap = width(low.max(min), high.min(max));
            let share = overlap / width(min, max).max(f64::MIN_POSITIVE);
            rows += n_rows * share.clamp(0.0, 1.0);
        }
        if stats.has_missing || low > min || high < max {
            let range = column.range(group);
            bytes = bytes.saturating_add(range.end - range.start);
        }
    }
    Estimate::new(rows / (column.rows() as f64).max(1.0), bytes)
}

fn estimate_keys(
    dictionary: &Dictionary,
    range: &KeyRange,
    column: Option<&Column>,
    has_pattern: bool,
) -> Estimate {
    let blocks = dictionary.blocks(range);
    let n_blocks = dictionary.blocks(&KeyRange::all()).len().max(1);
    let share = match (has_pattern, *range == KeyRange::all()) {
        (true, _) => PATTERN_SELECTIVITY * blocks.len() as f64 / n_blocks as f64,
        (false, true) => 1.0,
        // Assume the boundary blocks are about half covered.
        (false, false) => (blocks.len() as f64 - 0.5) / n_blocks as f64,
    };
    let entries = dictionary.range(blocks.end).start - dictionary.range(blocks.start).start;
    let list_scan_bytes = entries.saturating_add(dictionary.list_bytes(&blocks));
    let bytes = match column {
        Some(column) if !has_pattern => list_scan_bytes.min(column.bytes()),
        _ => list_scan_bytes,
    };
    Estimate::new(share, bytes)
}
