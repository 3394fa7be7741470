//! Scores of rows: expressions over attributes and filters, evaluated a batch at a time.
//!
//! Each row gets a score and either matches (`found`) or not. A filter matches as usual, a sparse vector matches on a positive
//! product, an attribute matches every row, and a sum or maximum matches if any clause does; a constant in a maximum matches
//! nothing. Only matching rows are returned. A missing value scores 0 under any function, except in a `Max` with a constant,
//! where it counts as that constant.

mod bind;
mod json;
#[cfg(test)]
mod phrase_tests;
#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::RecordBatch;

use self::json::{Measure, PathScore};
use super::late_interaction::LateInteraction;
use super::request::Curve;
use crate::error::cancellation::checkpoint;
use crate::filter::{self, BoundFilter, Columns, RowMask};
use crate::index::TermOrder;
use crate::rows::{self, ComputedColumn, ScalarColumn, SparseColumn, sparse};
use crate::types::AttrId;

pub use text::TextClause;

/// A value that a distance is measured from, of the attribute's type.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Origin {
    /// An integer or milliseconds.
    Integer(i128),
    Float(f64),
}

#[derive(Debug, Clone, PartialEq)]
enum Node {
    Filter(BoundFilter),
    /// The query, ascending by name.
    Sparse(AttrId, Arc<[sparse::Entry]>),
    /// The score column of a text clause.
    Text(AttrId),
    LateInteraction(Arc<LateInteraction>),
    Attribute(AttrId),
    Dist(AttrId, Origin),
    Json(PathScore),
    Sum(Vec<Node>),
    Max(Vec<Node>, Option<f64>),
    Product(f64, Box<Node>),
    When(BoundFilter, Box<Node>),
    Saturate(Box<Node>, Curve),
    Decay(Box<Node>, Curve),
}

/// A rank expression bound to a schema.
#[derive(Debug, Clone, PartialEq)]
pub struct BoundScore {
    root: Node,
    /// Whether it is only the product with a `{}f32`, which every row with a shared dimension matches.
    has_signed_products: bool,
}

/// The scores of a batch's rows.
#[derive(Debug, Clone, PartialEq)]
pub struct Scores {
    /// A finite score per row. Only signed products and orders by JSON are negative.
    pub values: Vec<f64>,
    /// The matching rows.
    pub found: RowMask,
}

/// Intermediate scores. NaN is reserved for missing values.
struct Column {
    values: Vec<f64>,
    found: RowMask,
}

impl BoundScore {
    /// The score that ranks by a list of vectors.
    pub(super) fn late_interaction(ranking: LateInteraction) -> Self {
        Self {
            root: Node::LateInteraction(Arc::new(ranking)),
            has_signed_products: false,
        }
    }

    /// Whether the score stands for the distance of a list of vectors.
    pub fn is_late_interaction(&self) -> bool {
        matches!(self.root, Node::LateInteraction(_))
    }

    /// Whether the score stands for a sort key, and is not returned.
    pub fn is_json_order(&self) -> bool {
        matches!(
            self.root,
            Node::Json(PathScore {
                measure: Measure::Order { .. },
                ..
            })
        )
    }

    /// The same order by the terms of an attribute, if it sorts by a path that has terms.
    pub(super) fn by_terms(&self) -> Option<(AttrId, TermOrder)> {
        match &self.root {
            Node::Json(score) => score.by_terms(),
            _ => None,
        }
    }

    /// Whether it is a product of sparse vectors that also matches at 0 or less.
    pub fn has_signed_products(&self) -> bool {
        self.has_signed_products
    }

    /// Whether it reads [`ComputedColumn::Relevance`], which the caller must then add to the batch.
    pub fn reads_relevance(&self) -> bool {
        let mut columns = Columns::default();
        self.root.columns(&mut columns);
        columns.attrs.contains(&ComputedColumn::Relevance.id())
    }

    /// Adds the stored columns it reads.
    pub fn columns(&self, into: &mut Columns) {
        self.root.columns(into);
        into.attrs.remove(&ComputedColumn::Relevance.id());
    }

    /// The attribute and name-sorted query, if the score is a single sparse dot product: [`SparseColumn::dot`], when positive.
    pub fn sparse(&self) -> Option<(AttrId, &Arc<[sparse::Entry]>)> {
        match &self.root {
            Node::Sparse(attr, query) => Some((*attr, query)),
            _ => None,
        }
    }

    /// The score columns of the text clauses, which the caller must add to the batch.
    pub fn texts(&self) -> BTreeSet<AttrId> {
        let mut texts = BTreeSet::new();
        self.root.texts(&mut texts);
        texts
    }

    /// The score column, if the expression is a single text clause.
    pub fn text_alone(&self) -> Option<AttrId> {
        match &self.root {
            Node::Text(column) => Some(*column),
            _ => None,
        }
    }

    /// The score column and the positive weight of each addend, in order, if the expression is a weighted sum of text clauses.
    pub fn text_weights(&self) -> Option<Vec<(AttrId, f64)>> {
        let addends = match &self.root {
            Node::Sum(addends) => &addends[..],
            other => std::slice::from_ref(other),
        };
        let weighted_column = |addend: &Node| match addend {
            Node::Text(column) => Some((*column, 1.0)),
            Node::Product(weight, clause) => match **clause {
                Node::Text(column) if *weight > 0.0 => Some((column, *weight)),
                _ => None,
            },
            _ => None,
        };
        addends.iter().map(weighted_column).collect()
    }

    /// Whether every leaf is a text clause, so that only text determines the matches.
    pub fn is_found_by_text(&self) -> bool {
        self.root.is_found_by_text()
    }

    /// Like [`Self::eval`], but may leave out the rows that are not in `mask`.
    pub fn eval_rows(&self, batch: &RecordBatch, mask: &RowMask) -> Scores {
        let Node::LateInteraction(ranking) = &self.root else {
            return self.eval(batch);
        };
        let Column { values, found } =
            positive_column(ranking.scores(batch, |row| mask.contains(row)));
        Scores { values, found }
    }

    /// Scores every row of a batch; an absent column reads as missing.
    pub fn eval(&self, batch: &RecordBatch) -> Scores {
        let Column { mut values, found } = match &self.root {
            Node::Sparse(attr, query) if self.has_signed_products => {
                signed_products(batch, *attr, query)
            }
            root => root.eval(batch),
        };
        for value in &mut values {
            // Clamp overflow to a value that JSON can represent.
            *value = if value.is_nan() {
                0.0
            } else {
                value.min(f64::MAX)
            };
        }
        Scores { values, found }
    }
}

impl Node {
    fn columns(&self, into: &mut Columns) {
        match self {
            Self::Filter(filter) => filter.columns(into),
            Self::When(filter, clause) => {
                filter.columns(into);
                clause.columns(into);
            }
            Self::Text(_) => {}
            Self::LateInteraction(ranking) => {
                into.attrs.insert(ranking.attribute);
            }
            Self::Sparse(attr, _)
            | Self::Json(PathScore { attr, .. })
            | Self::Attribute(attr)
            | Self::Dist(attr, _) => {
                into.attrs.insert(*attr);
            }
            Self::Sum(clauses) | Self::Max(clauses, _) => {
                clauses.iter().for_each(|clause| clause.columns(into));
            }
            Self::Product(_, clause) | Self::Saturate(clause, _) | Self::Decay(clause, _) => {
                clause.columns(into);
            }
        }
    }

    fn texts(&self, into: &mut BTreeSet<AttrId>) {
        match self {
            Self::Text(column) => {
                into.insert(*column);
            }
            Self::Filter(_)
            | Self::Sparse(..)
            | Self::LateInteraction(_)
            | Self::Attribute(_)
            | Self::Json(_)
            | Self::Dist(..) => {}
            Self::Sum(clauses) | Self::Max(clauses, _) => {
                clauses.iter().for_each(|clause| clause.texts(into));
            }
            Self::Product(_, clause)
            | Self::When(_, clause)
            | Self::Saturate(clause, _)
            | Self::Decay(clause, _) => {
                clause.texts(into);
            }
        }
    }

    fn is_found_by_text(&self) -> bool {
        match self {
            Self::Text(_) => true,
            Self::Filter(_)
            | Self::Sparse(..)
            | Self::LateInteraction(_)
            | Self::Attribute(_)
            | Self::Json(_)
            | Self::Dist(..) => false,
            Self::Sum(clauses) | Self::Max(clauses, _) => {
                clauses.iter().all(Self::is_found_by_text)
            }
            Self::Product(_, clause)
            | Self::When(_, clause)
            | Self::Saturate(clause, _)
            | Self::Decay(clause, _) => clause.is_found_by_text(),
        }
    }

    /// Whether the node reads attribute values, so that a score of 0 still matches.
    fn reads_values(&self) -> bool {
        match self {
            Self::Filter(_) | Self::Sparse(..) | Self::LateInteraction(_) | Self::Text(_) => false,
            Self::Attribute(_) | Self::Dist(..) | Self::Json(_) => true,
            Self::Sum(clauses) | Self::Max(clauses, _) => clauses.iter().any(Self::reads_values),
            Self::Product(_, clause)
            | Self::When(_, clause)
            | Self::Saturate(clause, _)
            | Self::Decay(clause, _) => clause.reads_values(),
        }
    }

    fn eval(&self, batch: &RecordBatch) -> Column {
        checkpoint();
        let n_rows = batch.num_rows();
        match self {
            Self::Filter(filter) => {
                let found = filter::eval(filter, batch);
                let mut values = vec![0.0; n_rows];
                found.iter().for_each(|row| values[row] = 1.0);
                Column { values, found }
            }
            Self::LateInteraction(ranking) => positive_column(ranking.scores(batch, |_| true)),
            Self::Sparse(attr, query) => products(batch, *attr, query),
            Self::Text(column) => {
                let values =
                    map_numbers(batch, *column, |value| value as f64, |value| value.max(0.0));
                let found = RowMask::from_fn(n_rows, |row| values[row] > 0.0);
                Column { values, found }
            }
            Self::Attribute(attr) => Column {
                values: map_numbers(batch, *attr, |value| value as f64, |value| value),
                found: RowMask::all(n_rows),
            },
            Self::Json(score) => Column {
                values: score.eval(batch),
                found: RowMask::all(n_rows),
            },
            Self::Dist(attr, origin) => Column {
                values: distances(batch, *attr, *origin),
                found: RowMask::all(n_rows),
            },
            // Missing operands are skipped; the sum is missing if all are.
            Self::Sum(clauses) => fold_clauses(clauses, batch, None, |sum, operand| {
                if sum.is_nan() {
                    operand
                } else {
                    sum + if operand.is_nan() { 0.0 } else { operand }
                }
            }),
            // `max` prefers a number over NaN.
            Self::Max(clauses, floor) => fold_clauses(clauses, batch, *floor, f64::max),
            Self::Product(weight, clause) => {
                let mut column = clause.eval(batch);
                if *weight == 0.0 && !clause.reads_values() {
                    column.found = RowMask::none(n_rows);
                }
                column.map(|value| if *weight == 0.0 { 0.0 } else { weight * value })
            }
            Self::When(filter, clause) => {
                let (mut column, filter_mask) = (clause.eval(batch), filter::eval(filter, batch));
                column.found.and(&filter_mask);
                (0..n_rows)
                    .filter(|row| !filter_mask.contains(*row))
                    .for_each(|row| column.values[row] = 0.0);
                column
            }
            Self::Saturate(clause, curve) => clause.eval(batch).map(|value| {
                let ratio = curve.midpoint / value.max(0.0);
                if value.is_nan() {
                    value
                } else {
                    1.0 / (1.0 + ratio.powf(curve.exponent))
                }
            }),
            Self::Decay(clause, curve) => clause
                .eval(batch)
                .map(|value| 1.0 / (1.0 + (value / curve.midpoint).powf(curve.exponent))),
        }
    }
}

impl Column {
    fn map(mut self, transform: impl Fn(f64) -> f64) -> Self {
        self.values
            .iter_mut()
            .for_each(|value| *value = transform(*value));
        self
    }
}

fn fold_clauses(
    clauses: &[Node],
    batch: &RecordBatch,
    initial: Option<f64>,
    combine: impl Fn(f64, f64) -> f64,
) -> Column {
    let mut combined_column = Column {
        values: vec![initial.unwrap_or(f64::NAN); batch.num_rows()],
        found: RowMask::none(batch.num_rows()),
    };
    for clause in clauses {
        let column = clause.eval(batch);
        combined_column.found.or(&column.found);
        for (value, operand) in combined_column.values.iter_mut().zip(column.values) {
            *value = combine(*value, operand);
        }
    }
    combined_column
}

/// Dot products with a sparse vector. Only positive products match, so no score is negative.
fn products(batch: &RecordBatch, attr: AttrId, query: &[sparse::Entry]) -> Column {
    let n_rows = batch.num_rows();
    let column = rows::column(batch, attr).and_then(|column| SparseColumn::of(column.as_ref()));
    let product = |row: usize| {
        let column = column.filter(|column| !column.is_null(row));
        column.map_or(0.0, |column| column.dot(row, query).max(0.0))
    };
    positive_column((0..n_rows).map(product).collect())
}

fn signed_products(batch: &RecordBatch, attr: AttrId, query: &[sparse::Entry]) -> Column {
    let column = rows::column(batch, attr).and_then(|column| SparseColumn::of(column.as_ref()));
    let product = |row: usize| {
        let products = column
            .filter(|column| !column.is_null(row))?
            .shared(row, query);
        products.fold(None, |sum, (_, product)| Some(sum.unwrap_or(0.0) + product))
    };
    let values = Vec::from_iter((0..batch.num_rows()).map(|row| product(row).unwrap_or(f64::NAN)));
    let found = RowMask::from_fn(values.len(), |row| !values[row].is_nan());
    Column { values, found }
}

/// The column in which the positive values match.
fn positive_column(values: Vec<f64>) -> Column {
    let found = RowMask::from_fn(values.len(), |row| values[row] > 0.0);
    Column { values, found }
}

fn distances(batch: &RecordBatch, attr: AttrId, origin: Origin) -> Vec<f64> {
    match origin {
        Origin::Integer(origin) => map_numbers(
            batch,
            attr,
            |value| (value - origin).unsigned_abs() as f64,
            |value| (value - origin as f64).abs(),
        ),
        Origin::Float(origin) => map_numbers(
            batch,
            attr,
            |value| (value as f64 - origin).abs(),
            |value| (value - origin).abs(),
        ),
    }
}

/// Maps each value of a numeric column; missing values become NaN.
fn map_numbers(
    batch: &RecordBatch,
    attr: AttrId,
    map_integer: impl Fn(i128) -> f64,
    map_float: impl Fn(f64) -> f64,
) -> Vec<f64> {
    let n_rows = batch.num_rows();
    let column = rows::column(batch, attr).and_then(|column| ScalarColumn::of(column.as_ref()));
    let value = |row: usize| match column {
        Some(ScalarColumn::Int(array)) => map_integer(i128::from(array.value(row))),
        Some(ScalarColumn::Uint(array)) => map_integer(i128::from(array.value(row))),
        Some(ScalarColumn::Datetime(array)) => map_integer(i128::from(array.value(row))),
        Some(ScalarColumn::Float(array)) => map_float(array.value(row)),
        // Binding rejects other types.
        _ => f64::NAN,
    };
    let is_missing = |row: usize| column.is_none_or(|column| column.array().is_null(row));
    (0..n_rows)
        .map(|row| {
            if is_missing(row) {
                f64::NAN
            } else {
                value(row)
            }
        })
        .collect()
}
