//! Sorting by attributes or score: byte-comparable keys, and top-k in `O(k)` memory.
//!
//! A row's key is the concatenation of its values and its id, each as `key.rs` writes it. A descending value is
//! inverted bit by bit. Missing values thus come first ascending and last descending, equal rows by id. A score is
//! one descending value, and so is the tier before it.

mod columns;
mod per_group;
#[cfg(test)]
pub(super) mod tests;

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;

use arrow_array::RecordBatch;
use serde::{Deserialize, Serialize};

use columns::KeyColumns;
pub use per_group::{BoundPer, cut};

use super::attribute::not_found;
use super::key;
use super::request::OrderKey;
use super::score::BoundScore;
use super::tiers::BoundTiers;
use crate::error::{Error, Result};
use crate::filter::{Columns, RowMask, Target};
use crate::index::{IndexCoverage, Lookup, TermOrder, TopKey};
use crate::rows::sparse;
use crate::types::{AttrId, AttributeType, DocId, NamespaceSchema, ScalarType, Value, limits};

/// Cap on the initial heap capacity.
const INITIAL_CAPACITY_MAX: usize = 1_024;

/// A sort key, bound to a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BoundKey {
    /// The id or attribute to compare.
    pub target: Target,
    /// Whether the order is descending.
    pub descending: bool,
}

/// The sort criterion; ties are broken by id.
#[derive(Debug, Clone, PartialEq)]
pub enum OrderBy {
    /// Sort keys by priority; if empty, rows sort by id alone.
    Keys(Vec<BoundKey>),
    /// A score, highest first; rows that do not match are excluded.
    Score(BoundScore),
}

/// An order of rows, bound to a schema.
#[derive(Debug, Clone, PartialEq)]
pub struct BoundOrder {
    /// The sort criterion.
    pub by: OrderBy,
    /// The per-group limit.
    pub per: Option<BoundPer>,
    /// The tiers of a search box, which count before its score.
    pub tiers: Option<Arc<BoundTiers>>,
}

impl BoundOrder {
    /// Creates an order without tiers.
    pub fn new(by: OrderBy, per: Option<BoundPer>) -> Self {
        Self {
            by,
            per,
            tiers: None,
        }
    }

    /// Encodes the key of a row from its `values`; `None` unless there is one for each sort key.
    pub fn key_of(&self, values: &[Value], id: &DocId) -> Option<SortKey> {
        match &self.by {
            OrderBy::Keys(keys) if keys.len() == values.len() => Some(SortKey::new(
                values.iter().zip(keys.iter().map(|key| key.descending)),
                id,
            )),
            _ => None,
        }
    }

    /// Encodes the key of a row in an order by score.
    pub fn key_of_score(&self, (tier, score): (f64, f64), id: &DocId) -> SortKey {
        let values = [Value::Float(tier), Value::Float(score)];
        let values = values.iter().skip(usize::from(self.tiers.is_none()));
        SortKey::new(values.map(|value| (value, true)), id)
    }

    /// Decodes the tier from a row's key; 0 without tiers.
    pub fn tier_of(&self, key: &SortKey) -> f64 {
        self.tiers
            .as_ref()
            .and_then(|_| key.number(0))
            .unwrap_or(0.0)
    }

    /// Decodes the score from a row's key; `None` if the order is not by score.
    pub fn score_of(&self, key: &SortKey) -> Option<f64> {
        match &self.by {
            OrderBy::Keys(_) => None,
            OrderBy::Score(score) if score.is_json_order() => None,
            OrderBy::Score(_) => key.number(usize::from(self.tiers.is_some())),
        }
    }

    /// Adds the columns it reads, apart from the id, which is always read.
    pub fn columns(&self, into: &mut Columns) {
        match &self.by {
            OrderBy::Keys(keys) => keys.iter().for_each(|key| into.add(key.target)),
            OrderBy::Score(score) => score.columns(into),
        }
        if let Some(per) = &self.per {
            into.attrs.extend(per.attrs());
        }
    }

    /// The equivalent index sort keys for a segment stored in id order; `None` if its columns cannot serve the order.
    pub fn by_columns(&self, lookup: Lookup<'_>) -> Option<Vec<TopKey>> {
        let OrderBy::Keys(keys) = &self.by else {
            return None;
        };
        if self.per.is_some() {
            return None;
        }
        let mut top_keys = Vec::with_capacity(keys.len());
        for key in keys {
            let descending = key.descending;
            match key.target {
                Target::Id => {
                    top_keys.push(TopKey::Row { descending });
                    // Ids are unique, so later keys are irrelevant.
                    break;
                }
                Target::Attribute(attr) => match lookup(attr) {
                    // All rows tie.
                    IndexCoverage::Absent => {}
                    IndexCoverage::By(index) => top_keys.push(TopKey::Column { index, descending }),
                    IndexCoverage::Not => return None,
                },
            }
        }
        Some(top_keys)
    }

    /// The attribute whose terms give the order, if it is by a path into JSON and nothing else.
    pub fn by_terms(&self) -> Option<(AttrId, TermOrder)> {
        match &self.by {
            OrderBy::Score(score) if self.per.is_none() && self.tiers.is_none() => score.by_terms(),
            _ => None,
        }
    }

    /// The score, if it has a text clause.
    pub fn by_text(&self) -> Option<&BoundScore> {
        match &self.by {
            OrderBy::Score(score) => Some(score).filter(|score| !score.texts().is_empty()),
            OrderBy::Keys(_) => None,
        }
    }

    /// Whether the order is by a score that reads only text.
    pub fn is_by_text_alone(&self) -> bool {
        let mut columns = Columns::default();
        self.columns(&mut columns);
        self.by_text().is_some() && columns.attrs.is_empty() && !columns.id
    }

    /// The attribute and query vector, if the order is a single sparse dot product without a per-group limit.
    pub fn by_sparse(&self) -> Option<(AttrId, &Arc<[sparse::Entry]>)> {
        match &self.by {
            OrderBy::Score(score) if self.per.is_none() => score.sparse(),
            _ => None,
        }
    }

    /// Whether rows with a score of 0 or less are ranked too, which posting lists do not find.
    pub fn has_signed_products(&self) -> bool {
        matches!(&self.by, OrderBy::Score(score) if score.has_signed_products())
    }

    /// Returns `Some(descending)` if the order is by id alone.
    pub fn by_id(&self) -> Option<bool> {
        match &self.by {
            OrderBy::Keys(keys) if self.per.is_none() => match keys.first() {
                None => Some(false),
                Some(key) => (key.target == Target::Id).then_some(key.descending),
            },
            _ => None,
        }
    }
}

/// Binds the keys of an order. Errors: `InvalidRequest` for no or more than 8 keys, and for an attribute
/// that is unknown, not filterable, an array or a vector.
pub fn bind_order(keys: &[OrderKey], schema: &NamespaceSchema) -> Result<Vec<BoundKey>> {
    if !(1..=limits::ORDER_KEYS_MAX).contains(&keys.len()) {
        return Err(Error::invalid(format!(
            "an order has 1 to {} keys, found {}",
            limits::ORDER_KEYS_MAX,
            keys.len()
        )));
    }
    keys.iter().map(|key| bind_key(key, schema)).collect()
}

fn bind_key(key: &OrderKey, schema: &NamespaceSchema) -> Result<BoundKey> {
    let name = &key.attribute;
    let bound = |target| BoundKey {
        target,
        descending: key.descending,
    };
    if name == "id" {
        return Ok(bound(Target::Id));
    }
    let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
    if !matches!(attribute.kind, AttributeType::Scalar(_)) {
        return Err(Error::invalid(format!(
            "cannot order by attribute `{name}` of type {}: expected a single value",
            attribute.kind
        )));
    }
    if !attribute.filterable {
        return Err(Error::invalid(format!(
            "cannot order by attribute `{name}`: it is not filterable"
        )));
    }
    Ok(bound(Target::Attribute(attribute.id)))
}

/// A row's encoded sort key, comparable across batches under the same order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SortKey(Box<[u8]>);

impl SortKey {
    /// Encodes values, each with whether it descends, and then an id.
    fn new<'a>(values: impl Iterator<Item = (&'a Value, bool)>, id: &DocId) -> Self {
        let mut bytes = Vec::new();
        for (value, is_descending) in values {
            let start = bytes.len();
            key::encode_value(value, &mut bytes);
            if is_descending {
                bytes[start..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
        let id = match id {
            DocId::Uint(id) => Value::Uint(*id),
            DocId::Uuid(id) => Value::Uuid(*id),
            DocId::String(id) => Value::String((**id).into()),
        };
        key::encode_value(&id, &mut bytes);
        Self(bytes.into())
    }

    /// The order-preserving bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Decodes one of the descending numbers that it begins with.
    fn number(&self, index: usize) -> Option<f64> {
        let inverted_key = self.0.as_chunks::<9>().0.get(index)?.map(|byte| !byte);
        match key::decode(ScalarType::Float, &mut inverted_key.as_slice()) {
            Some(Value::Float(score)) => Some(score),
            _ => None,
        }
    }
}

/// A collected row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RankedRow {
    /// The sort key.
    pub key: SortKey,
    /// The caller's batch index.
    pub batch: usize,
    /// The row within the batch.
    pub row: usize,
    /// The group key; empty without a per-group limit.
    pub alike: Box<[u8]>,
}

impl Ord for RankedRow {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.key, self.batch, self.row).cmp(&(&other.key, other.batch, other.row))
    }
}

impl PartialOrd for RankedRow {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Keeps the first `k` rows of an order; memory is `O(k)` keys.
#[derive(Debug, Clone)]
pub struct OrderTop {
    order: Arc<BoundOrder>,
    k: usize,
    buffer: TopBuffer,
    scratch: Vec<u8>,
}

#[derive(Debug, Clone)]
enum TopBuffer {
    /// A top-k heap, worst on top.
    Heap(BinaryHeap<RankedRow>),
    /// A buffer periodically truncated to `k` rows; `last` is the k-th key, once there is one.
    PerGroup {
        rows: Vec<RankedRow>,
        last: Option<SortKey>,
    },
}

impl OrderTop {
    /// Creates an empty collector.
    pub fn new(order: Arc<BoundOrder>, k: usize) -> Self {
        let buffer = match order.per {
            None => TopBuffer::Heap(BinaryHeap::with_capacity(k.min(INITIAL_CAPACITY_MAX))),
            Some(_) => TopBuffer::PerGroup {
                rows: Vec::new(),
                last: None,
            },
        };
        Self {
            order,
            k,
            buffer,
            scratch: Vec::new(),
        }
    }

    /// Offers the rows of a batch that are in `mask`.
    pub fn offer_rows(&mut self, batch_index: usize, batch: &RecordBatch, mask: &RowMask) {
        let order = Arc::clone(&self.order);
        match &order.by {
            OrderBy::Keys(keys) => {
                let columns = KeyColumns::for_keys(keys, batch);
                self.offer_resolved(batch_index, batch, &columns, mask);
            }
            OrderBy::Score(score) => {
                let scores = score.eval_rows(batch, mask);
                let mut matches = scores.found;
                matches.and(mask);
                let values = scores.values.into();
                let columns = KeyColumns::for_scores(order.tiers.is_some(), &values, batch);
                self.offer_resolved(batch_index, batch, &columns, &matches);
            }
        }
    }

    fn offer_resolved(
        &mut self,
        batch_index: usize,
        batch: &RecordBatch,
        columns: &KeyColumns<'_>,
        mask: &RowMask,
    ) {
        let rows = mask.iter().take_while(|row| *row < batch.num_rows());
        let order = Arc::clone(&self.order);
        let group_columns = order.per.as_ref().map(|per| per.resolve(batch));
        for row in rows {
            // Compare in the scratch buffer first, so a non-competitive row allocates nothing.
            columns.encode(row, &mut self.scratch);
            match &mut self.buffer {
                TopBuffer::Heap(heap) => offer(heap, self.k, &self.scratch, batch_index, row),
                TopBuffer::PerGroup { rows, last } => {
                    let is_past_last = |last: &SortKey| *self.scratch >= *last.0;
                    if last.as_ref().is_some_and(is_past_last) {
                        continue;
                    }
                    rows.push(RankedRow {
                        key: SortKey(self.scratch.as_slice().into()),
                        batch: batch_index,
                        row,
                        alike: group_columns
                            .as_ref()
                            .map(|group_columns| group_columns.encode(row))
                            .unwrap_or_default(),
                    });
                    if rows.len() >= 2 * self.k + INITIAL_CAPACITY_MAX {
                        cut(rows, self.k, order.per.as_ref(), |row| &row.alike);
                        let is_full = rows.len() == self.k;
                        *last = rows.last().filter(|_| is_full).map(|row| row.key.clone());
                    }
                }
            }
        }
    }

    /// Returns the rows kept, in order.
    pub fn into_sorted(self) -> Vec<RankedRow> {
        match self.buffer {
            TopBuffer::Heap(heap) => heap.into_sorted_vec(),
            TopBuffer::PerGroup { mut rows, .. } => {
                cut(&mut rows, self.k, self.order.per.as_ref(), |row| &row.alike);
                rows
            }
        }
    }
}

fn offer(heap: &mut BinaryHeap<RankedRow>, k: usize, key: &[u8], batch: usize, row: usize) {
    let ranked_row = || RankedRow {
        key: SortKey(key.into()),
        batch,
        row,
        alike: Box::default(),
    };
    if heap.len() < k {
        heap.push(ranked_row());
        return;
    }
    if let Some(mut last) = heap.peek_mut()
        && (key, batch, row) < (&last.key.0, last.batch, last.row)
    {
        *last = ranked_row();
    }
}
