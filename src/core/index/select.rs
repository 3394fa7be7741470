//! Evaluates a filter over a segment using only its indexes.
//!
//! Evaluation runs in rounds ([`Pages`]). Each leaf advances as far as the loaded bytes allow and their requests are batched,
//! so a filter takes as many round trips as its slowest leaf: one for a column, two for a dictionary. Finished leaves are
//! folded into their parent immediately.

use std::fmt;
use std::sync::Arc;

use super::attribute::Lookup;
use super::leaf::Leaf;
use super::pages::{Pages, Work};
use super::rule::{self, Test};
use crate::error::Result;
use crate::filter::{self, BoundFilter, Comparison, RowMask, Verdict};
use crate::types::{Stats, Value};

/// An in-progress filter evaluation over one segment.
#[derive(Debug)]
pub struct Selection {
    root: Node,
}

#[derive(Debug)]
enum Node {
    Known(RowMask),
    Leaf(Box<Leaf>),
    /// The intersection of the finished children, and the pending ones.
    All(RowMask, Vec<Node>),
    /// The union of the finished children, and the pending ones.
    Any(RowMask, Vec<Node>),
    Not(Box<Node>),
}

/// The sources that can evaluate filter leaves for a segment.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    /// The attribute indexes.
    pub lookup: Lookup<'a>,
    /// Whether a leaf's rows are precomputed, as for id filters.
    pub is_known: &'a dyn Fn(&BoundFilter) -> bool,
}

impl fmt::Debug for Sources<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").finish_non_exhaustive()
    }
}

/// Splits a filter into an indexed part and a residual evaluated row by row. A row must match both.
pub fn split(
    filter: &BoundFilter,
    sources: Sources<'_>,
) -> (Option<BoundFilter>, Option<BoundFilter>) {
    let (mut indexed_filters, mut residual) = (Vec::new(), Vec::new());
    split_into(filter, sources, &mut indexed_filters, &mut residual);
    (conjunction(indexed_filters), conjunction(residual))
}

pub(super) fn conjunction(mut parts: Vec<BoundFilter>) -> Option<BoundFilter> {
    match parts.len() {
        0 => None,
        1 => parts.pop(),
        _ => Some(BoundFilter::And(parts)),
    }
}

fn split_into(
    filter: &BoundFilter,
    sources: Sources<'_>,
    indexed_filters: &mut Vec<BoundFilter>,
    residual: &mut Vec<BoundFilter>,
) {
    if is_indexed(filter, sources) {
        indexed_filters.push(filter.clone());
        return;
    }
    match filter {
        BoundFilter::And(children) => {
            for child in children {
                split_into(child, sources, indexed_filters, residual);
            }
        }
        // An equal list must contain each element.
        BoundFilter::Compare {
            target: filter::Target::Attribute(attr),
            comparison: Comparison::Eq,
            operand: Value::Array(elements),
        } => {
            let element_leaves = elements.iter().map(|element| BoundFilter::AnyElement {
                attr: *attr,
                comparison: Comparison::Eq,
                operand: element.clone(),
            });
            indexed_filters.extend(element_leaves.filter(|leaf| is_indexed(leaf, sources)));
            residual.push(filter.clone());
        }
        other => {
            indexed_filters
                .extend(without_positions(other).filter(|relaxed| is_indexed(relaxed, sources)));
            residual.push(other.clone());
        }
    }
}

/// Relaxes the phrases of a filter to their tokens, which every match must contain; `None` if it has no such phrase.
fn without_positions(filter: &BoundFilter) -> Option<BoundFilter> {
    let relax_all = |children: &[BoundFilter]| {
        let relaxed_filters: Vec<Option<BoundFilter>> =
            children.iter().map(without_positions).collect();
        let has_phrase = relaxed_filters.iter().any(Option::is_some);
        let pairs = relaxed_filters.into_iter().zip(children);
        has_phrase.then(|| {
            pairs
                .map(|(relaxed, child)| relaxed.unwrap_or_else(|| child.clone()))
                .collect()
        })
    };
    match filter {
        BoundFilter::Tokens { attr, test } if !test.ignores_positions() => {
            Some(BoundFilter::Tokens {
                attr: *attr,
                test: Arc::new(test.each()),
            })
        }
        BoundFilter::And(children) => relax_all(children).map(BoundFilter::And),
        BoundFilter::Or(children) => relax_all(children).map(BoundFilter::Or),
        _ => None,
    }
}

/// Whether indexes can evaluate the whole filter.
fn is_indexed(filter: &BoundFilter, sources: Sources<'_>) -> bool {
    match filter {
        BoundFilter::Constant(_) => true,
        BoundFilter::And(children) | BoundFilter::Or(children) => {
            children.iter().all(|child| is_indexed(child, sources))
        }
        BoundFilter::Not(child) => is_indexed(child, sources),
        leaf => (sources.is_known)(leaf) || rule::can_evaluate(leaf, sources.lookup),
    }
}

impl Selection {
    /// Starts evaluating the indexed part from [`split`] over `n_rows` rows. Leaves decided by `stats` cost nothing; `precomputed`
    /// holds the precomputed leaves.
    pub fn new(
        filter: &BoundFilter,
        n_rows: usize,
        stats: &Stats,
        lookup: Lookup<'_>,
        precomputed: &[(BoundFilter, RowMask)],
    ) -> Self {
        let segment = SegmentContext {
            n_rows,
            stats,
            lookup,
            precomputed,
        };
        Self {
            root: Node::new(filter, &segment),
        }
    }
}

impl Work for Selection {
    type Output = RowMask;

    fn resume(&mut self, pages: &mut Pages) -> Result<Option<RowMask>> {
        self.root.step(pages)
    }
}

/// The segment context for filter evaluation.
struct SegmentContext<'a> {
    n_rows: usize,
    stats: &'a Stats,
    lookup: Lookup<'a>,
    precomputed: &'a [(BoundFilter, RowMask)],
}

impl Node {
    fn new(filter: &BoundFilter, segment: &SegmentContext<'_>) -> Self {
        let n_rows = segment.n_rows;
        let constant = |matches| {
            if matches {
                Self::Known(RowMask::all(n_rows))
            } else {
                Self::Known(RowMask::none(n_rows))
            }
        };
        match filter::prune(filter, segment.stats) {
            Verdict::Always => return constant(true),
            Verdict::Never => return constant(false),
            Verdict::Maybe => {}
        }
        let nodes = |children: &[BoundFilter]| {
            let nodes = children.iter().map(|child| Self::new(child, segment));
            nodes.collect::<Vec<_>>()
        };
        match filter {
            BoundFilter::Constant(matches) => constant(*matches),
            BoundFilter::And(children) => Self::All(RowMask::all(n_rows), nodes(children)),
            BoundFilter::Or(children) => Self::Any(RowMask::none(n_rows), nodes(children)),
            BoundFilter::Not(child) => Self::Not(Box::new(Self::new(child, segment))),
            leaf => match segment.precomputed.iter().find(|(other, _)| other == leaf) {
                Some((_, rows)) => Self::Known(rows.clone()),
                None => match rule::leaf_test(leaf, segment.lookup) {
                    Some(Test::Constant(matches)) => constant(matches),
                    Some(Test::Index(index, rule)) => Self::Leaf(Box::new(Leaf::new(index, rule))),
                    // Unreachable: `split` moves such leaves to the residual.
                    None => constant(false),
                },
            },
        }
    }

    /// Advances; returns the matching rows when done.
    fn step(&mut self, pages: &mut Pages) -> Result<Option<RowMask>> {
        match self {
            Self::Known(rows) => Ok(Some(std::mem::replace(rows, RowMask::none(0)))),
            Self::Leaf(leaf) => leaf.step(pages),
            Self::Not(child) => Ok(child.step(pages)?.map(|mut rows| {
                rows.not();
                rows
            })),
            Self::All(intersection, pending) => {
                fold(pending, pages, |rows| {
                    intersection.and(&rows);
                    intersection.count() > 0
                })?;
                let are_operands_done = pending.is_empty();
                Ok(are_operands_done.then(|| std::mem::replace(intersection, RowMask::none(0))))
            }
            Self::Any(union_rows, pending) => {
                fold(pending, pages, |rows| {
                    union_rows.or(&rows);
                    true
                })?;
                let are_operands_done = pending.is_empty();
                Ok(are_operands_done.then(|| std::mem::replace(union_rows, RowMask::none(0))))
            }
        }
    }
}

/// Advances each node, passing finished ones to `fold` and removing them. Short-circuits when `fold` returns `false`.
fn fold(
    nodes: &mut Vec<Node>,
    pages: &mut Pages,
    mut fold: impl FnMut(RowMask) -> bool,
) -> Result<()> {
    let mut node_index = 0;
    while let Some(node) = nodes.get_mut(node_index) {
        match node.step(pages)? {
            None => node_index += 1,
            Some(rows) => {
                nodes.swap_remove(node_index);
                if !fold(rows) {
                    nodes.clear();
                }
            }
        }
    }
    Ok(())
}
