//! Aggregation, grouped or not, in memory bounded by the number of groups requested.
//!
//! Merging partial results equals a single scan: sums are exact, and each part keeps its first groups by key, which include all
//! of its groups that are among the first globally.

mod accumulator;
mod groups;
mod indexed;
mod partial;
mod sketch;
#[cfg(test)]
mod tests;

pub use indexed::IndexedTotals;
pub use partial::{PartialTotals, UnboundTotals};

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, ListArray, RecordBatch};

use accumulator::Accumulator;
use groups::Groups;
use sketch::Sketch;

use super::attribute::not_found;
use super::exact::ExactSum;
use super::key;
use super::page::{self, PageKey};
use super::reply::{Group, SubqueryResult, Total};
use super::request::{Aggregate, Fold, GroupBy};
use crate::error::{Error, Result};
use crate::filter::{self, BoundFilter, RowMask, Target};
use crate::rows::{self, ScalarColumn};
use crate::types::{
    AttrId, AttributeSchema, AttributeType, NamespaceSchema, ScalarType, limits, order_bits,
};

#[derive(Debug, Clone, Copy, PartialEq)]
enum BoundFold {
    Count,
    Integers(AttrId),
    Floats(AttrId),
    Mean(AttrId),
    Min(AttrId, ScalarType),
    Max(AttrId, ScalarType),
    Percentile(AttrId, f64),
}

impl BoundFold {
    /// The input attribute.
    fn attribute(self) -> Option<AttrId> {
        match self {
            Self::Count => None,
            Self::Integers(attr)
            | Self::Floats(attr)
            | Self::Mean(attr)
            | Self::Min(attr, _)
            | Self::Max(attr, _)
            | Self::Percentile(attr, _) => Some(attr),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BoundGroup {
    attr: AttrId,
    kind: ScalarType,
    each: bool,
}

/// An aggregation bound to a schema.
#[derive(Debug, Clone, PartialEq)]
pub struct BoundTotals {
    request: Aggregate,
    folds: Vec<BoundFold>,
    labels: Arc<[Arc<str>]>,
    groups: Vec<BoundGroup>,
    keys: Arc<[Arc<str>]>,
    /// Groups to skip.
    offset: usize,
    /// Maximum groups kept, including one extra when paginating to detect the last page.
    limit: usize,
    paged: bool,
    /// The row filter, which also excludes the groups of earlier pages.
    pub filter: Option<BoundFilter>,
}

impl BoundTotals {
    /// Binds an aggregation. Errors: `InvalidRequest` if it violates the schema or a limit.
    pub fn bind(aggregate: &Aggregate, schema: &NamespaceSchema) -> Result<Self> {
        let check_range = |what: &str, range: std::ops::RangeInclusive<usize>, found: usize| {
            let (min, max) = (range.start(), range.end());
            if range.contains(&found) {
                Ok(())
            } else {
                Err(Error::invalid(format!(
                    "{what}: expected {min} to {max}, found {found}"
                )))
            }
        };
        check_range(
            "`aggregate_by`",
            1..=limits::AGGREGATES_MAX,
            aggregate.folds.len(),
        )?;
        check_range(
            "`group_by`",
            0..=limits::GROUP_KEYS_MAX,
            aggregate.groups.len(),
        )?;
        check_range("`limit`", 1..=limits::QUERY_LIMIT_MAX, aggregate.limit)?;
        let n_groups = aggregate.offset.saturating_add(aggregate.limit);
        check_range("`offset` + `limit`", 1..=limits::QUERY_LIMIT_MAX, n_groups)?;
        let filter = aggregate.filter.as_ref();
        let filter = filter
            .map(|filter| filter::bind(filter, schema))
            .transpose()?;
        let groups: Vec<BoundGroup> = aggregate
            .groups
            .iter()
            .map(|group| bind_group(group, schema))
            .collect::<Result<_>>()?;
        let paged = aggregate.paging.is_on();
        let filter = if paged {
            page::narrow(filter, &aggregate.paging, &page_keys(&groups)?)?
        } else {
            filter
        };
        Ok(Self {
            request: aggregate.clone(),
            folds: aggregate
                .folds
                .iter()
                .map(|(_, fold)| bind_fold(fold, schema))
                .collect::<Result<_>>()?,
            labels: aggregate
                .folds
                .iter()
                .map(|(label, _)| label.as_str().into())
                .collect(),
            groups,
            keys: aggregate
                .groups
                .iter()
                .map(|group| group.label.as_str().into())
                .collect(),
            offset: aggregate.offset,
            limit: n_groups + usize::from(paged),
            paged,
            filter,
        })
    }

    /// Raises the number of groups that are kept beyond what a request may ask for.
    pub(super) fn with_limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// The attributes that rows are grouped by.
    pub fn group_attributes(&self) -> impl Iterator<Item = AttrId> + '_ {
        self.groups.iter().map(|group| group.attr)
    }

    /// The attributes read, apart from the filter's.
    pub fn attributes(&self) -> impl Iterator<Item = AttrId> + '_ {
        let folds = self.folds.iter().filter_map(|fold| fold.attribute());
        self.groups.iter().map(|group| group.attr).chain(folds)
    }
}

/// The pagination keys. Errors: `InvalidRequest` if the grouping cannot be paginated.
fn page_keys(groups: &[BoundGroup]) -> Result<Vec<PageKey>> {
    let invalid = |why: &str| Error::invalid(format!("`cursor` needs groups: {why}"));
    if groups.is_empty() {
        return Err(invalid("without `group_by` there is only one result"));
    }
    if groups.iter().any(|group| group.each) {
        return Err(invalid("`ForEachUnique` does not support pagination"));
    }
    let keys = groups.iter().map(|group| PageKey {
        target: Target::Attribute(group.attr),
        kind: group.kind,
        descending: false,
    });
    Ok(keys.collect())
}

fn bind_fold(fold: &Fold, schema: &NamespaceSchema) -> Result<BoundFold> {
    let (name, verb) = match fold {
        Fold::Count => return Ok(BoundFold::Count),
        Fold::Sum(name) => (name, "sum"),
        Fold::Mean(name) => (name, "average"),
        Fold::Least(name) | Fold::Greatest(name) | Fold::Percentile(name, _) => (name, "compare"),
    };
    let invalid = |kind: &str| {
        Error::invalid(format!(
            "cannot {verb} attribute `{name}` of type {kind}: expected int, uint or float"
        ))
    };
    if name == "id" {
        return Err(invalid("id"));
    }
    let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
    let AttributeType::Scalar(kind) = attribute.kind else {
        return Err(invalid(&attribute.kind.to_string()));
    };
    let id = attribute.id;
    let is_number = matches!(kind, ScalarType::Int | ScalarType::Uint | ScalarType::Float);
    match (fold, kind) {
        (Fold::Sum(_), ScalarType::Int | ScalarType::Uint) => Ok(BoundFold::Integers(id)),
        (Fold::Sum(_), ScalarType::Float) => Ok(BoundFold::Floats(id)),
        (Fold::Mean(_), _) if is_number => Ok(BoundFold::Mean(id)),
        (Fold::Percentile(_, share), _) if is_number => Ok(BoundFold::Percentile(id, *share)),
        (Fold::Least(_), _) if is_number || kind == ScalarType::Datetime => {
            Ok(BoundFold::Min(id, kind))
        }
        (Fold::Greatest(_), _) if is_number || kind == ScalarType::Datetime => {
            Ok(BoundFold::Max(id, kind))
        }
        _ => Err(invalid(kind.name())),
    }
}

fn bind_group(group: &GroupBy, schema: &NamespaceSchema) -> Result<BoundGroup> {
    let name = &group.attribute;
    let invalid = |why: &str| Error::invalid(format!("cannot group by attribute `{name}`: {why}"));
    if name == "id" {
        return Err(invalid("ids are unique"));
    }
    let attribute: &AttributeSchema = schema.get(name).ok_or_else(|| not_found(name))?;
    let kind = match (attribute.kind, group.each) {
        (AttributeType::Scalar(kind), false) | (AttributeType::Array(kind), true) => kind,
        // All of its lists are empty.
        (AttributeType::ArrayUnknown, true) => ScalarType::Bool,
        (other, true) => {
            return Err(invalid(&format!(
                "`ForEachUnique` expects an array, found {other}"
            )));
        }
        (other, false) => {
            return Err(invalid(&format!("expected a single value, found {other}")));
        }
    };
    if !attribute.filterable {
        return Err(invalid("it is not filterable"));
    }
    Ok(BoundGroup {
        attr: attribute.id,
        kind,
        each: group.each,
    })
}

/// The aggregates of the rows offered so far.
#[derive(Debug, Clone)]
pub struct Totals {
    plan: Arc<BoundTotals>,
    /// An ungrouped aggregation has a single group with an empty key.
    groups: Groups,
}

impl Totals {
    /// Creates empty aggregates.
    pub fn new(plan: Arc<BoundTotals>) -> Self {
        Self {
            groups: Groups::new(plan.folds.len()),
            plan,
        }
    }

    /// Whether the result is only the number of matching rows.
    pub fn is_count_only(&self) -> bool {
        self.plan.groups.is_empty() && self.plan.folds.iter().all(|fold| *fold == BoundFold::Count)
    }

    /// Adds `n_rows` matching rows if the plan needs only their count; otherwise adds nothing and returns `false`.
    pub fn offer_count(&mut self, n_rows: usize) -> bool {
        let plan = Arc::clone(&self.plan);
        let is_count_only = self.is_count_only();
        if is_count_only {
            for accumulator in self.single_group(&plan).iter_mut() {
                if let Accumulator::Count(count) = accumulator {
                    *count += n_rows as u64;
                }
            }
        }
        is_count_only
    }

    /// Adds the rows of a batch that are in `mask`. Errors: `InvalidRequest` if the keys of the groups
    /// take too much memory.
    pub fn offer_rows(&mut self, batch: &RecordBatch, mask: &RowMask) -> Result<()> {
        let plan = Arc::clone(&self.plan);
        let folds: Vec<FoldColumn<'_>> = plan
            .folds
            .iter()
            .map(|fold| FoldColumn::resolve(*fold, batch))
            .collect();
        let mask = mask.iter().take_while(|row| *row < batch.num_rows());
        if plan.groups.is_empty() {
            let accumulators = self.single_group(&plan);
            for row in mask {
                add(accumulators, &folds, row);
            }
            return Ok(());
        }
        let keys: Vec<KeyColumn<'_>> = plan
            .groups
            .iter()
            .map(|group| KeyColumn::resolve(group, batch))
            .collect();
        let list_key = keys.iter().position(KeyColumn::is_each);
        let mut scratch = Scratch::default();
        for row in mask {
            let Some(list_key_index) = list_key else {
                scratch.key.clear();
                keys.iter()
                    .for_each(|column| column.encode(row, &mut scratch.key));
                self.add_to_group(&plan, &scratch.key, &folds, row)?;
                continue;
            };
            scratch.encode_elements(&keys[list_key_index], row);
            for element in &scratch.ranges {
                scratch.key.clear();
                for (position, column) in keys.iter().enumerate() {
                    if position == list_key_index {
                        scratch.key.extend(&scratch.elements[element.clone()])
                    } else {
                        column.encode(row, &mut scratch.key)
                    }
                }
                self.add_to_group(&plan, &scratch.key, &folds, row)?;
            }
        }
        Ok(())
    }

    /// The single group of an ungrouped aggregation.
    fn single_group(&mut self, plan: &BoundTotals) -> &mut [Accumulator] {
        if self.groups.len() == 0 {
            self.groups.insert(Arc::default(), new_accumulators(plan));
        }
        self.groups.get_mut(&[]).unwrap_or_default()
    }

    fn add_to_group(
        &mut self,
        plan: &BoundTotals,
        key: &[u8],
        folds: &[FoldColumn<'_>],
        row: usize,
    ) -> Result<()> {
        if let Some(group) = self.groups.get_mut(key) {
            add(group, folds, row);
        } else if self.is_within_limit(plan, key) {
            self.groups.insert(key.into(), new_accumulators(plan));
            if let Some(group) = self.groups.get_mut(key) {
                add(group, folds, row);
            }
            self.enforce_limits(plan)?;
        }
        Ok(())
    }

    /// Whether a new key falls within the group limit.
    fn is_within_limit(&self, plan: &BoundTotals, key: &[u8]) -> bool {
        let is_full = self.groups.len() >= plan.limit;
        !is_full || self.groups.last_key().is_some_and(|last| key < last)
    }

    /// Evicts the group beyond the limit. Errors: `InvalidRequest` if the remaining keys take too much memory.
    fn enforce_limits(&mut self, plan: &BoundTotals) -> Result<()> {
        if self.groups.len() > plan.limit {
            self.groups.pop_last();
        }
        if self.groups.key_bytes() > limits::GROUPED_KEY_BYTES_MAX {
            return Err(Error::invalid(format!(
                "group keys are too long: expected at most {} bytes in total",
                limits::GROUPED_KEY_BYTES_MAX
            )));
        }
        Ok(())
    }

    /// Merges a partial result of the same scan. Errors: as `offer_rows`.
    pub fn merge(&mut self, other: Self) -> Result<()> {
        if self.groups.len() == 0 {
            self.groups = other.groups;
            return Ok(());
        }
        let plan = Arc::clone(&self.plan);
        for (key, other_group) in other.groups.iter() {
            if let Some(group) = self.groups.get_mut(key) {
                for (accumulator, partial) in group.iter_mut().zip(other_group) {
                    accumulator.merge(partial);
                }
            } else if self.is_within_limit(&plan, key) {
                self.groups
                    .insert(Arc::clone(key), other_group.iter().cloned());
                self.enforce_limits(&plan)?;
            } else {
                // The rest have larger keys still.
                break;
            }
        }
        Ok(())
    }

    /// Returns the aggregates, and the last group's key if another page follows.
    ///
    /// Errors: `InvalidRequest` if a float sum overflows.
    pub fn finish(mut self) -> Result<(SubqueryResult, Option<Arc<[u8]>>)> {
        let plan = Arc::clone(&self.plan);
        let is_last_page = self.groups.len() < plan.limit;
        if plan.paged && !is_last_page {
            self.groups.pop_last();
        }
        let next_key = (plan.paged && !is_last_page).then(|| self.groups.last_key().map(Arc::from));
        if plan.groups.is_empty() {
            let totals = finish_group(self.single_group(&plan), &plan)?;
            let labels = plan.labels.iter().map(Arc::clone);
            return Ok((SubqueryResult::Totals(labels.zip(totals).collect()), None));
        }
        let groups = self.groups.iter().skip(plan.offset);
        let groups = groups.map(|(key, group)| {
            let mut unread_key = &**key;
            let group_keys = plan.groups.iter();
            let key = group_keys.map(|by| key::decode(by.kind, &mut unread_key));
            let key: Option<Vec<_>> = key.collect();
            Ok(Group {
                key: key.ok_or_else(|| Error::internal("the key of a group does not decode"))?,
                totals: finish_group(group, &plan)?,
            })
        });
        let result = SubqueryResult::Groups {
            keys: Arc::clone(&plan.keys),
            labels: Arc::clone(&plan.labels),
            groups: groups.collect::<Result<_>>()?,
        };
        Ok((result, next_key.flatten()))
    }
}

fn new_accumulators(plan: &BoundTotals) -> impl Iterator<Item = Accumulator> {
    plan.folds.iter().map(|fold| match fold {
        BoundFold::Count => Accumulator::Count(0),
        BoundFold::Integers(_) => Accumulator::Integers(0),
        BoundFold::Floats(_) => Accumulator::Floats(ExactSum::default()),
        BoundFold::Mean(_) => Accumulator::Mean {
            integers: 0,
            floats: ExactSum::default(),
            n_values: 0,
        },
        BoundFold::Percentile(_, share) => Accumulator::Percentile {
            share: *share,
            values: Sketch::default(),
        },
        BoundFold::Min(_, kind) | BoundFold::Max(_, kind) => Accumulator::Extreme {
            kind: *kind,
            is_max: matches!(fold, BoundFold::Max(..)),
            extreme: None,
        },
    })
}

fn finish_group(group: &[Accumulator], plan: &BoundTotals) -> Result<Vec<Total>> {
    let total = |(accumulator, label): (&Accumulator, &Arc<str>)| match accumulator.total() {
        Total::Float(sum) if !sum.is_finite() => Err(Error::invalid(format!(
            "`{label}`: the sum exceeds the largest float"
        ))),
        total => Ok(total),
    };
    group.iter().zip(plan.labels.iter()).map(total).collect()
}

/// The input of an aggregate in one batch.
enum FoldColumn<'a> {
    Count,
    Column(Option<ScalarColumn<'a>>),
}

impl<'a> FoldColumn<'a> {
    fn resolve(fold: BoundFold, batch: &'a RecordBatch) -> Self {
        match fold.attribute() {
            None => Self::Count,
            Some(attr) => Self::Column(
                rows::column(batch, attr).and_then(|column| ScalarColumn::of(column.as_ref())),
            ),
        }
    }
}

fn add(group: &mut [Accumulator], folds: &[FoldColumn<'_>], row: usize) {
    for (accumulator, fold) in group.iter_mut().zip(folds) {
        match (accumulator, fold) {
            (Accumulator::Count(count), _) => *count += 1,
            (_, FoldColumn::Column(Some(column))) if column.array().is_null(row) => {}
            (Accumulator::Integers(sum), FoldColumn::Column(Some(ScalarColumn::Int(array)))) => {
                *sum += i128::from(array.value(row));
            }
            (Accumulator::Integers(sum), FoldColumn::Column(Some(ScalarColumn::Uint(array)))) => {
                *sum += i128::from(array.value(row));
            }
            (Accumulator::Floats(sum), FoldColumn::Column(Some(ScalarColumn::Float(array)))) => {
                sum.add(array.value(row));
            }
            (accumulator, FoldColumn::Column(Some(column))) => match column {
                ScalarColumn::Int(array) => {
                    accumulator.add_value(ScalarType::Int, order_bits::of_int(array.value(row)));
                }
                ScalarColumn::Uint(array) => {
                    accumulator.add_value(ScalarType::Uint, array.value(row))
                }
                ScalarColumn::Float(array) => {
                    accumulator
                        .add_value(ScalarType::Float, order_bits::of_float(array.value(row)));
                }
                ScalarColumn::Datetime(array) => {
                    accumulator
                        .add_value(ScalarType::Datetime, order_bits::of_int(array.value(row)));
                }
                _ => {}
            },
            // A column that the batch does not have is all null.
            _ => {}
        }
    }
}

/// A group key column in one batch.
enum KeyColumn<'a> {
    Single(Option<ScalarColumn<'a>>),
    Each(Option<(&'a ListArray, Option<ScalarColumn<'a>>)>),
}

impl<'a> KeyColumn<'a> {
    fn resolve(group: &BoundGroup, batch: &'a RecordBatch) -> Self {
        let column: Option<&'a ArrayRef> = rows::column(batch, group.attr);
        if group.each {
            Self::Each(column.and_then(|column| {
                let list = column.as_list_opt::<i32>()?;
                Some((list, ScalarColumn::of(list.values().as_ref())))
            }))
        } else {
            Self::Single(column.and_then(|column| ScalarColumn::of(column.as_ref())))
        }
    }

    fn is_each(&self) -> bool {
        matches!(self, Self::Each(_))
    }

    fn encode(&self, row: usize, out: &mut Vec<u8>) {
        match self {
            Self::Single(column) => key::encode(*column, row, out),
            // Its elements are encoded one by one.
            Self::Each(_) => {}
        }
    }
}

/// Buffers reused across the rows of a batch.
#[derive(Default)]
struct Scratch {
    key: Vec<u8>,
    elements: Vec<u8>,
    /// The distinct elements of a row.
    ranges: Vec<std::ops::Range<usize>>,
}

impl Scratch {
    /// Encodes the distinct elements of a row's list: one missing value where there is no list.
    fn encode_elements(&mut self, column: &KeyColumn<'_>, row: usize) {
        self.elements.clear();
        self.ranges.clear();
        let list = match column {
            KeyColumn::Each(Some((list, elements))) if list.is_valid(row) => {
                Some((list.value_offsets(), *elements))
            }
            _ => None,
        };
        let Some((offsets, elements)) = list else {
            key::encode(None, row, &mut self.elements);
            self.ranges.push(0..self.elements.len());
            return;
        };
        // Offsets of a list ascend and are never negative.
        for element in offsets[row] as usize..offsets[row + 1] as usize {
            let start = self.elements.len();
            key::encode(elements, element, &mut self.elements);
            self.ranges.push(start..self.elements.len());
        }
        let bytes = &self.elements;
        self.ranges
            .sort_unstable_by(|a, b| bytes[a.clone()].cmp(&bytes[b.clone()]));
        self.ranges
            .dedup_by(|a, b| bytes[a.clone()] == bytes[b.clone()]);
    }
}
